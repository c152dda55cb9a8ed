import { getSystemErrorMap } from 'node:util';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import { toBytes } from '../../lib/tar.ts';
import { quote } from '../../lib/text.ts';

/** `path`: as in `lib/tar.ts`. */
export function quoted(path: string): string {
  return quote(toBytes(path).toString(), 500);
}

/** Names the file, and the system's reason without its call and code. */
export function cannot(verb: 'read' | 'write', path: string, cause: unknown): ClusterError {
  if (cause instanceof ClusterError) return cause;
  const [, reason = messageOf(cause)] = getSystemErrorMap().get((cause as NodeJS.ErrnoException).errno ?? 0) ?? [];
  return new ClusterError('invalid', `cannot ${verb} ${quoted(path)}: ${reason}`, { cause });
}

export function hasCode(error: unknown, ...codes: readonly string[]): boolean {
  return codes.includes((error as NodeJS.ErrnoException | undefined)?.code ?? '');
}
