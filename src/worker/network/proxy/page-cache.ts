/** Brings the proxy's code under the `MemoryMin` of the daemon's unit. */
import { findProgram } from '../../system/programs.ts';
import { run } from '../../system/run.ts';

/**
 * Drops HAProxy and OpenSSL from the page cache, except for pages that a process has mapped. A page
 * counts for the unit that has read it first, so a task that leaks memory would otherwise take the
 * code from the running proxy. It never fails, because the proxy works without this.
 */
export async function dropCachedCode(program: string): Promise<void> {
  const path = findProgram(program);
  if (path === undefined) return;
  // With this variable, glibc lists the libraries instead of running the program.
  const listing = await run('env', ['LD_TRACE_LOADED_OBJECTS=1', path, '-v']).catch(() => '');
  const files = [path, ...(listing.match(/\/\S*\/lib(ssl|crypto)\.so\S*/g) ?? [])];
  await Promise.allSettled(files.map((file) => run('dd', [`if=${file}`, 'iflag=nocache', 'count=0'])));
}
