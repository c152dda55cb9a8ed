/** The parts of requests that several resources share. */
import type { Call, Transport } from './transport.ts';

/** `{ name: ['web'] }`: values of one key are ORed, keys are ANDed. */
export type Filters = Readonly<Record<string, readonly string[]>>;

export const enc = encodeURIComponent;

export async function list<T>(
  http: Transport,
  path: string,
  filters: Filters | undefined,
  query = {},
  signal?: AbortSignal,
): Promise<T[]> {
  const call = { query: { ...query, filters: filterText(filters) }, signal };
  return (await http.json<T[] | null>('GET', path, call)) ?? [];
}

/** Encodes filters as Docker's own client does: `{"name":{"web":true}}`. */
export function filterText(filters: Filters = {}): string | undefined {
  const keys = Object.entries(filters).map(
    ([key, values]) => [key, Object.fromEntries(values.map((value) => [value, true]))] as const,
  );
  return keys.length === 0 ? undefined : JSON.stringify(Object.fromEntries(keys));
}

export function authHeader(registryAuth: string | undefined): Pick<Call, 'headers'> {
  return registryAuth === undefined ? {} : { headers: { 'X-Registry-Auth': registryAuth } };
}
