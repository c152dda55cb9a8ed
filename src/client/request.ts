/** The parts of requests that several resources share. */
import { readsQueueHeader } from '../model/messages/service-write.ts';
import type { Call, Transport } from './transport.ts';

/** `{ name: ['web'] }`: values of one key are ORed, keys are ANDed. */
export type Filters = Readonly<Record<string, readonly string[]>>;

export const enc = encodeURIComponent;

/** The headers of each request that reads or replaces a service's spec. */
export const serviceHeaders = { [readsQueueHeader]: '1' };

export async function list<T>(
  http: Transport,
  path: string,
  filters: Filters | undefined,
  query = {},
  signal?: AbortSignal,
): Promise<T[]> {
  const call = { query: { ...query, filters: filterText(filters) }, headers: serviceHeaders, signal };
  return (await http.json<T[] | null>('GET', path, call)) ?? [];
}

/** The most values in one request. This bounds its URL, and the daemon's work in one turn. */
const partSizeMax = 500;

/**
 * Lists by any number of ids or names, in requests that are sent together. Sends none without
 * values, where an empty filter would select everything.
 */
export async function inParts<T>(
  values: Iterable<string>,
  listPart: (part: readonly string[]) => Promise<readonly T[]>,
): Promise<T[]> {
  const all = [...new Set(values)];
  const parts = Array.from({ length: Math.ceil(all.length / partSizeMax) }, (_, at) =>
    all.slice(at * partSizeMax, (at + 1) * partSizeMax),
  );
  return (await Promise.all(parts.map((part) => listPart(part)))).flat();
}

/**
 * Encodes a parameter that narrows a list. A manager that does not know it lists more, so callers
 * still pick what they need.
 */
export function joinValues(values: readonly string[] | undefined): string | undefined {
  return values && [...new Set(values)].join();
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
