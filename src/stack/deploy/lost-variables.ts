/** Compares the variables of a deploy with those that were set at the last one. Pure. */

import { invalid } from '../../lib/errors.ts';
import type { ApiService } from '../../model/messages/api-types.ts';
import { fitVariables } from '../../model/services/variable-record.ts';
import type { ServicePlan } from '../convert.ts';
import type { LoadedStack } from '../file/read.ts';
import { refusals } from '../refusals.ts';

/**
 * Returns the names in the newest record of the planned services. The stack's other services may
 * come from another file.
 */
export function findRecordedVariables(
  planned: readonly ServicePlan[],
  present: readonly ApiService[],
): readonly string[] {
  const records = present
    .filter(({ Spec }) => planned.some(({ spec }) => spec.Name === Spec.Name))
    .flatMap(({ TsCluster }) => TsCluster?.Variables ?? []);
  return records.toSorted((one, other) => one.At - other.At).at(-1)?.Names ?? [];
}

/** What a deploy records of its variables. */
export interface PlannedVariables {
  readonly names: readonly string[];
  readonly haveChanged: boolean;
}

/**
 * Plans the new record. A name stays while no file uses it, because a rollback may bring its use
 * back. A stack that has never used a variable needs no record.
 */
export function planVariables({ uses }: LoadedStack, recorded: readonly string[]): PlannedVariables | undefined {
  const names = fitVariables([...uses.listSet(), ...recorded.filter((name) => !uses.has(name))]);
  return names.length + recorded.length === 0 ? undefined : { names, haveChanged: names.join() !== recorded.join() };
}

/**
 * Refuses each variable that was set at the last deploy, and is not set now. A default is no
 * excuse, since it is often meant for development. A variable without an effect on this deploy
 * passes.
 */
export async function listLostVariableErrors(
  loaded: LoadedStack,
  recorded: readonly string[],
  builds: boolean,
): Promise<readonly Error[]> {
  const found: Error[] = [];
  for (const { name, place } of loaded.uses.listUnset()) {
    if (!recorded.includes(name) || !(await loaded.dependsOn(name, builds))) continue;
    found.push(invalid((place === undefined ? '' : `${place}: `) + refusals.lostVariable(name)));
  }
  return found;
}
