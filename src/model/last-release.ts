/**
 * What this release sends or stores only because 0.9.0 reads it. Delete this file when `oldestPeer`
 * rises: the compiler then names each use.
 */

import { listManagersBehind, waitingUpdatesKind } from './kinds.ts';
import { isUnreleased } from './services/next-spec.ts';
import { listSecretVariables, secretVariablesKind } from './services/secret-variables.ts';
import type { Service } from './services/service.ts';
import type { Change, ClusterView } from './view.ts';
import { keptKind } from './volumes/kept.ts';

export const forLastRelease = {
  /**
   * Without these, its leader gives the node's tasks no `ownPorts`, and does not let the node look
   * for the files of a bind.
   */
  description: { admitsOwnPorts: true, checksBinds: true },
  /**
   * Lists the kinds in a change that it expects in `kinds` of the cluster. Its leader adds a
   * missing one at the next write that has it, and refuses that write while a new manager has not
   * described itself. So its restore of a backup with a kept volume could fail.
   */
  listKinds({ table, object }: Change): readonly string[] {
    if (table === 'volume' && object?.keptFor !== undefined) return [keptKind];
    if (table !== 'service' || object === undefined) return [];
    return listSecretVariables(object.spec.TaskTemplate.ContainerSpec).size > 0 ? [secretVariablesKind] : [];
  },
  /**
   * Returns its further fields of a cancellation. Its managers and its client fail without `Kept`,
   * and its leader runs the migration again for a dependant that neither list has.
   */
  describeDependants(dependants: readonly Service[]): object {
    const describe = ({ spec }: Service): object => ({
      Service: spec.Name,
      Image: spec.TaskTemplate.ContainerSpec.Image,
      Settings: {},
    });
    return {
      Kept: dependants.filter((one) => !isUnreleased(one)).map(describe),
      Unprepared: dependants.filter(isUnreleased).map(describe),
    };
  },
  /**
   * Its leader reads only the list of a network's resting addresses, and would give the others out
   * at once. Its managers are those that cannot store a waiting write. The fields are no kind of
   * their own, because they count for a minute, and a stored kind would bar 0.9.0 for ever.
   */
  chooseRestingForm(view: ClusterView): 'fields' | 'list' {
    return listManagersBehind(view, waitingUpdatesKind).length === 0 ? 'fields' : 'list';
  },
} as const;
