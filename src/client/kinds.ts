import { ClusterError, isKind } from '../lib/errors.ts';
import type { Transport } from './transport.ts';

export function knownKinds(http: Transport): Promise<string[]> {
  return http.json<string[]>('GET', '/tscluster/kinds').catch((error: unknown): string[] => {
    if (isKind(error, 'not_found')) return [];
    throw error;
  });
}

/**
 * Returns all kinds that the daemon knows.
 * Errors: `failed_precondition` if the daemon would ignore `kind`.
 */
export async function requireKind(http: Transport, kind: string): Promise<string[]> {
  const kinds = await knownKinds(http);
  if (kinds.includes(kind)) return kinds;
  throw new ClusterError(
    'failed_precondition',
    `this daemon does not know "${kind}": upgrade tscluster on all managers`,
  );
}
