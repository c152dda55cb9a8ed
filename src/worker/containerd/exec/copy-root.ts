/**
 * Starts a Node.js process whose root becomes a container's once it has loaded. The kernel then
 * resolves every link and `..` inside the container, however they change.
 *
 * Node.js has no `chroot`, and a program that starts after one would load the container's
 * libraries. So Perl, which every Debian and Ubuntu has, makes the system calls.
 */
import { installedPath, mainArgs } from '../../../lib/installation.ts';
import type { CopyRequest } from '../../../model/messages/node-stream.ts';
import { embed } from '../../system/embedded.ts';
import type { Word } from '../../system/shell.ts';

export interface CopyJob extends CopyRequest {
  /** Where the daemon listens for the archive. */
  readonly socket: string;
  /** The owner of what is unpacked. Absent: as the archive says. */
  readonly owner?: { readonly uid: number; readonly gid: number };
  readonly draftName: string;
  /** `hasReadOnlyRoot` and `mounts` only choose the words of an error. */
  readonly hasReadOnlyRoot: boolean;
  readonly mounts: readonly string[];
}

/** The numbers of `setns`, `unshare`, `umount2`, `clone` and `mknodat`. */
const systemCalls: Readonly<Record<string, string>> = { x64: '308 272 166 56 259', arm64: '268 97 39 220 33' };

const program = embed('src/worker/containerd/embedded/copy-root.pl');

/**
 * Returns the arguments for `env` that start the copy process. `namespace` is a path of the
 * container's mount namespace. Returns undefined if the system calls of this architecture are not
 * known.
 */
export function copyCommand(namespace: string, job: CopyJob): readonly Word[] | undefined {
  const numbers = systemCalls[process.arch];
  if (numbers === undefined) return undefined;
  // Caches of compiled code are written late, and would go into the container.
  const variables = [`PATH=${process.env['PATH'] ?? ''}`, 'NODE_DISABLE_COMPILE_CACHE=1'];
  const perl = ['perl', '-e', program, numbers, namespace, installedPath('')];
  return ['-i', ...variables, ...perl, process.execPath, ...mainArgs, '__copy', JSON.stringify(job)];
}
