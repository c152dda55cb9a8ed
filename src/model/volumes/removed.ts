/**
 * What the cluster remembers of a removed service, so that its successor is judged like an update
 * of it. `design/stacks.md` has the reasons. Pure.
 */

import { stackLabel } from '../services/labels.ts';
import type { ServiceSpec } from '../spec.ts';

export interface RemovedService {
  /** Has no variable, argument, secret or credential. Its mode has the last size. */
  readonly spec: ServiceSpec;
  /** Where a known database wrote. The settings that said so may be secret. */
  readonly folder?: string;
  /** The service's field of this name. */
  readonly succeeds?: readonly string[];
  /** Ms since the epoch. */
  readonly createdAt: number;
  readonly removedAt: number;
}

/**
 * The records in the cluster object. Each is a field, because an entry of the log has only the
 * fields that change: one list would be written again for each service of a removed stack.
 */
export interface RemovedServices {
  readonly [key: `removed:${string}`]: RemovedService;
}

/** The most JSON of all records. The oldest go first. */
export const removedBytesMax = 512 * 1024;
/** A service whose record would be larger gets none. */
export const recordBytesMax = 16 * 1024;

/** Has the stack too: `eu_web` of the stack `shop` has the same name as `web` of `shop_eu`. */
export function formatRemovedKey({ Name, Labels }: ServiceSpec): `removed:${string}` {
  return `removed:${Labels[stackLabel] ?? ''}/${Name}`;
}

export function isRemovedKey(key: string): key is `removed:${string}` {
  return key.startsWith('removed:');
}

export function listRemoved(cluster: RemovedServices = {}): readonly RemovedService[] {
  return Object.keys(cluster).flatMap((key) => (isRemovedKey(key) && cluster[key]) || []);
}

/** Each removal adds up all records, and a record never changes. */
const knownBytes = new WeakMap<RemovedService, number>();

export function measureRecord(record: RemovedService): number {
  const bytes = knownBytes.get(record) ?? Buffer.byteLength(JSON.stringify(record));
  knownBytes.set(record, bytes);
  return bytes;
}

/** Lists the oldest records, without which the others are within the bound. */
export function listSurplus(records: readonly RemovedService[]): readonly RemovedService[] {
  let bytes = 0;
  return records
    .toSorted((one, other) => other.removedAt - one.removedAt)
    .filter((record) => {
      bytes += measureRecord(record);
      return bytes > removedBytesMax;
    });
}
