import { resolve } from 'node:path';
import { type FileKind, readUserFile } from '../lib/user-file.ts';
import type { Context } from './context.ts';

export { fileError } from '../lib/user-file.ts';

/** Reads the bytes of a file, or of standard input for `-`. */
export function readData(ctx: Context, file: string, kind: FileKind): Promise<Buffer> {
  return file === '-' ? ctx.readStdin(kind) : readUserFile(resolve(ctx.cwd, file), kind, file);
}
