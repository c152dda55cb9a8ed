/** Finds the rows of a stack's history whose code runs. */

import type { Service } from '../../model/objects.ts';
import type { DeployRecord } from '../../model/releases/deploy-record.ts';
import { findPoint, listLineage } from '../../model/releases/deploys.ts';
import { listVersions, withVersions } from '../../model/services/file-versions.ts';
import { getWaitingSpec } from '../../model/services/next-spec.ts';
import type { TaskSpec } from '../../model/spec.ts';
import { listTasks } from '../../releases/change.ts';
import { findDeployedRevision } from '../../releases/deploy-progress.ts';
import { isUpload } from '../../releases/rollback/later-files.ts';
import { listReturnable, type Stack } from '../../releases/rollback/stack-return.ts';
import { sameRelease } from '../../releases/rotation.ts';
import { isRunningOn, isWanted } from '../../tasks/task.ts';

/** `by hand`: the services' present specs, which no deploy has recorded yet. */
export type HistoryRow = DeployRecord | 'by hand';

/**
 * Finds the one row whose code all running tasks have, or else the rows that share the tasks, each
 * with the names of its services. Of several rows with the same code the latest counts: the changes
 * by hand, then the present deploy, then those that it followed.
 */
export function findRunning(stack: Stack, hasRowByHand: boolean): ReadonlyMap<HistoryRow, 'all' | readonly string[]> {
  const { history } = stack;
  const deploys = new Set([...listLineage(history, history.present), ...history.deploys.toReversed()]);
  const ranked: readonly HistoryRow[] = hasRowByHand ? ['by hand', ...deploys] : [...deploys];
  const matches = listReturnable(stack).flatMap((service) =>
    listRunningSpecs(stack, service).map((spec) => ({
      name: service.spec.Name,
      rows: ranked.filter((row) => isOfRow(stack, service, spec, row)),
    })),
  );
  if (matches.length === 0) return new Map();
  const whole = ranked.find((row) => matches.every(({ rows }) => rows.includes(row)));
  if (whole !== undefined) return new Map([[whole, 'all']]);
  const byRow = Map.groupBy(matches, ({ rows }) => rows[0]);
  return new Map(
    ranked.flatMap((row) => {
      const names = new Set(byRow.get(row)?.map(({ name }) => name));
      return names.size === 0 ? [] : [[row, [...names].sort()] as const];
    }),
  );
}

function listRunningSpecs({ view }: Stack, service: Service): readonly TaskSpec[] {
  const tasks = listTasks(view, service).filter(
    (task) => isWanted(task) && isRunningOn(task, view.get('node', task.nodeId)),
  );
  return [...new Map(tasks.map(({ specVersion, spec }) => [specVersion, spec])).values()];
}

/** Whether a task of the service that has `running` fits the row. */
function isOfRow({ view }: Stack, service: Service, running: TaskSpec, row: HistoryRow): boolean {
  if (row === 'by hand') return sameRelease(service, (getWaitingSpec(service) ?? service.spec).TaskTemplate, running);
  if (findPoint(service, row.number)?.isWaiting) return false;
  const given = findDeployedRevision(view, service, row.number)?.spec;
  // A service that a deploy lacks does not count against that deploy.
  if (given === undefined) return true;
  // Nor does a later password count against a deploy that has worked, since a rollback keeps it.
  const passwords = listVersions(running).filter(({ Kind, ID }) => Kind === 'secret' && !isUpload(view, ID));
  const { TaskTemplate } = row.outcome?.state === 'worked' ? withVersions(given, passwords) : given;
  return sameRelease(service, TaskTemplate, running);
}
