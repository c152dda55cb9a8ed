/** Carries a change of a service's spec over to the spec that waits beside it. Pure. */

import { isRecord } from '../../lib/record.ts';
import { sameSpec } from '../equal.ts';
import type { ServiceSpec } from '../spec.ts';

/** The values of one setting. */
interface Versions<T> {
  readonly before: T;
  readonly changed: T;
  readonly waiting: T;
}

export interface Merged {
  readonly spec: ServiceSpec;
  /** The settings that both have changed, to different values. They keep the waiting value. */
  readonly conflicts: readonly string[];
}

/** The latest scaling or restart is what the user wants, whatever the waiting spec says. */
const overriding = ['Mode', 'ForceUpdate'];

export function mergeSpecs(specs: Versions<ServiceSpec>): Merged {
  const conflicts: string[] = [];
  const merge = ({ before, changed, waiting }: Versions<unknown>, key: string): unknown => {
    if (sameSpec(before, changed) || sameSpec(waiting, changed)) return waiting;
    if (sameSpec(before, waiting) || overriding.includes(key)) return changed;
    if (key === 'Env')
      return Object.values(mergeFields(indexVariables(before), indexVariables(changed), indexVariables(waiting)));
    const [was, is, waits] = [before ?? {}, changed ?? {}, waiting ?? {}];
    if (isRecord(was) && isRecord(is) && isRecord(waits)) return mergeFields(was, is, waits);
    conflicts.push(key);
    return waiting;
  };
  const mergeFields = (before: object, changed: object, waiting: object): object => {
    const [was, is, waits] = [before, changed, waiting].map((one) => new Map(Object.entries(one)));
    const fields = Object.keys({ ...waiting, ...changed }).map((key) => [
      key,
      merge({ before: was?.get(key), changed: is?.get(key), waiting: waits?.get(key) }, key),
    ]);
    return Object.fromEntries(fields.filter(([, value]) => value !== undefined));
  };
  return { spec: merge(specs, '') as ServiceSpec, conflicts };
}

/** Indexes the lines `NAME=VALUE` of a container by what names them to a user. */
function indexVariables(lines: unknown): object {
  const list: readonly unknown[] = Array.isArray(lines) ? lines : [];
  return Object.fromEntries(list.map((line) => [`variable ${String(line).split('=')[0]}`, line]));
}
