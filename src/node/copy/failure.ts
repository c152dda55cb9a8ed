import { getSystemErrorMap } from 'node:util';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import { toBytes } from '../../lib/tar.ts';
import { quote } from '../../lib/text.ts';

/**
 * Quotes a path for a message. `path` has one Latin-1 character for each byte, as in `lib/tar.ts`.
 */
export function quoted(path: string): string {
  return quote(toBytes(path).toString(), 500);
}

/**
 * Builds the error for a file that cannot be read or written. The message names the file and the
 * system's reason, without the system call and the error code.
 */
export function cannot(verb: 'read' | 'write', path: string, cause: unknown): ClusterError {
  if (cause instanceof ClusterError) return cause;
  const [, reason = messageOf(cause)] = getSystemErrorMap().get((cause as NodeJS.ErrnoException).errno ?? 0) ?? [];
  return new ClusterError('invalid', `cannot ${verb} ${quoted(path)}: ${reason}`, { cause });
}

export function hasCode(error: unknown, ...codes: readonly string[]): boolean {
  return codes.includes((error as NodeJS.ErrnoException | undefined)?.code ?? '');
}
