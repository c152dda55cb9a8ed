import { lstat } from 'node:fs/promises';
import { resolve } from 'node:path';
import { writeAtomically } from '../lib/atomic-file.ts';
import { fileError } from '../lib/user-file.ts';
import { writeTo } from '../lib/write-to.ts';
import type { Context } from './context.ts';
import { CliError } from './failure.ts';

/** Writes a whole file or none. `-` is standard output. `what` names the data in errors. */
export async function writeData(
  ctx: Context,
  file: string,
  what: string,
  read: (signal: AbortSignal) => AsyncIterable<Uint8Array>,
): Promise<void> {
  const interrupt = new AbortController();
  if (file === '-') {
    if (ctx.stdout.isTTY === true)
      throw new CliError(`Error: ${what} is no text: give a file, or pipe it to a program`);
    ctx.setOutputKind?.('data');
    for await (const chunk of read(interrupt.signal)) await writeTo(ctx.stdout, chunk);
    return;
  }
  const path = resolve(ctx.cwd, file);
  // The file replaces whatever has that name, which must not be /dev/null or /dev/stdout.
  if ((await lstat(path).catch(() => undefined))?.isFile() === false)
    throw new CliError(`Error: ${file} is not a regular file: give a file name, or - for standard output`);
  async function* whole(): AsyncGenerator<Uint8Array> {
    yield* read(interrupt.signal);
    interrupt.signal.throwIfAborted();
  }
  const cancel = ctx.onInterrupt(() => interrupt.abort(new CliError(`Error: interrupted, ${file} was not written`)));
  try {
    await writeAtomically(path, whole(), { shared: true });
  } catch (error) {
    throw error instanceof Error && 'syscall' in error ? fileError(file, error) : error;
  } finally {
    cancel();
  }
}
