/** Reads the files that users give. Each kind has a limit, which LIMITS.md lists. */
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { readUpTo } from './chunks.ts';
import { ClusterError, invalid, messageOf } from './errors.ts';

const mebibyte = 1024 * 1024;

const bytesMax = {
  'a stack file': 4 * mebibyte,
  'an env file': mebibyte,
  'a secret': 511_999,
  'a config': 1_023_999,
  'a file of settings': mebibyte,
  'a file of certificates or keys': 4 * mebibyte,
  'a backup': 1024 * mebibyte,
} as const;

export type FileKind = keyof typeof bytesMax;

/**
 * Reads a file up to the limit of its kind. `name` names the file in messages. Errors: `invalid`,
 * with the system's error as the cause.
 */
export async function readUserFile(path: string, kind: FileKind, name = path): Promise<Buffer> {
  try {
    checkSize((await stat(path)).size, kind, name);
    // Pipes and devices have no size, and a file may grow.
    return await readUserStream(createReadStream(path), kind, name);
  } catch (error) {
    throw error instanceof ClusterError ? error : fileError(name, error);
  }
}

/** Reads a stream whole, and fails as soon as it exceeds the limit of its kind. */
export async function readUserStream(chunks: AsyncIterable<Uint8Array>, kind: FileKind, name: string): Promise<Buffer> {
  const bytes = await readUpTo(chunks, bytesMax[kind]);
  if (bytes === undefined) throw tooLarge(kind, name);
  return bytes;
}

export function checkSize(size: number, kind: FileKind, name: string): void {
  if (size > bytesMax[kind]) throw tooLarge(kind, name);
}

function tooLarge(kind: FileKind, name: string): ClusterError {
  const max = bytesMax[kind];
  const limit = max % mebibyte === 0 ? `${max / mebibyte} MiB` : `${max} bytes`;
  return invalid(`${name} is too large: ${kind} may have at most ${limit}`);
}

const reasons: Readonly<Record<string, string>> = {
  ENOENT: 'no such file or directory',
  EEXIST: 'it exists already',
  EACCES: 'permission denied',
  ENOTDIR: 'not a directory',
  EISDIR: 'is a directory',
};

export function fileError(file: string, error: unknown): ClusterError {
  return new ClusterError('invalid', `open ${file}: ${reasons[codeOf(error)] ?? messageOf(error)}`, { cause: error });
}

/** The system's code of an error, also behind a `fileError`. Empty if it has none. */
export function codeOf(error: unknown): string {
  const own = error instanceof ClusterError ? error.cause : error;
  return typeof own === 'object' && own !== null && 'code' in own ? String(own.code) : '';
}
