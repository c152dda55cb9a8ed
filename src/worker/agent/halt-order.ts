/** The order in which a host's shutdown stops its tasks. Pure. */

import { stopGraceMs } from '../../model/defaults.ts';
import type { AssignedTask } from '../../model/messages/assignment.ts';
import { isServer } from '../../model/routes/routing.ts';
import { listNeededNames } from '../../model/services/labels.ts';
import { identifyDatabase } from '../../model/volumes/database-servers.ts';

/**
 * The time in which all grace periods have to end. systemd cuts the power 30 minutes after a
 * shutdown began, and the rest of the host needs half a minute.
 */
export const shutdownLimitMs = 30 * 60_000 - 30_000;

/** When one task stops. */
export interface Turn {
  readonly task: AssignedTask;
  /** The ids of the tasks that stop before this one. */
  readonly after: readonly string[];
  /**
   * The latest time for the task's signal, from the start of the shutdown, even if those tasks
   * still run. It is negative if the grace periods do not fit.
   */
  readonly signalByMs: number;
}

/** A task's place among tasks that do not depend on each other. */
interface Rank {
  readonly tier: number;
  readonly graceMs: number;
}

/**
 * Lower tiers stop first. `movable` tasks lead, since another node replaces them at once. The rest
 * stay down until the host is back, so sites serve as long as they can, and databases outlast them.
 */
const tiers = { movable: 0, other: 1, site: 2, database: 3 } as const;

/**
 * Gives each task its turn. Dependants stop before what they depend on, and the rest stop by rank.
 * `movableIds` are the tasks that another node would replace at once.
 */
export function planHalt(tasks: readonly AssignedTask[], movableIds: ReadonlySet<string>): readonly Turn[] {
  const byService = Map.groupBy(tasks, ({ serviceName }) => serviceName);
  const entries = tasks.map((task) => ({
    task,
    needs: collectNeeds(task.serviceName, byService),
    rank: rankTask(task, movableIds),
    signalByMs: shutdownLimitMs - stopGraceMs(task.spec),
  }));
  type Entry = (typeof entries)[number];
  // The members of a circle have the same needs, so none of them waits for another.
  const dependsOn = (one: Entry, other: Entry) =>
    one.needs.has(other.task.serviceName) && one.needs.size > other.needs.size;
  // Dependencies come first in this order, so that their times are final when they are read.
  for (const one of entries.toSorted((a, b) => a.needs.size - b.needs.size)) {
    for (const dependency of entries.filter(({ task }) => one.needs.has(task.serviceName))) {
      if (dependsOn(one, dependency))
        one.signalByMs = Math.min(one.signalByMs, dependency.signalByMs - stopGraceMs(one.task.spec));
      // A dependency stays as long as its dependant, so it takes over that rank.
      if (compareRanks(dependency.rank, one.rank) < 0) dependency.rank = one.rank;
    }
  }
  return entries.map((one) => ({
    task: one.task,
    after: entries
      .filter((other) => dependsOn(other, one) || compareRanks(other.rank, one.rank) < 0)
      .map(({ task }) => task.id),
    signalByMs: one.signalByMs,
  }));
}

/** Whether the task has a route or a published port. */
function isSite({ serviceLabels, endpoint }: AssignedTask): boolean {
  return isServer({ Labels: serviceLabels, EndpointSpec: endpoint });
}

/**
 * Collects a service's name and the names of all that it depends on. A task without `upstream` has
 * only the direct dependencies that its service had when the task was created.
 */
function collectNeeds(first: string, byService: ReadonlyMap<string, readonly AssignedTask[]>): ReadonlySet<string> {
  const names = new Set([first]);
  // The loop also visits the names that it adds.
  for (const name of names) {
    for (const { upstream, serviceLabels } of byService.get(name) ?? [])
      for (const next of upstream ?? listNeededNames(serviceLabels)) names.add(next);
  }
  return names;
}

function rankTask(task: AssignedTask, movableIds: ReadonlySet<string>): Rank {
  if (movableIds.has(task.id)) return { tier: tiers.movable, graceMs: 0 };
  const graceMs = stopGraceMs(task.spec);
  if (identifyDatabase(task.spec.ContainerSpec, task.serviceLabels)) return { tier: tiers.database, graceMs };
  return { tier: isSite(task) ? tiers.site : tiers.other, graceMs };
}

/**
 * Sorts the rank that stops earlier to the front. Within a tier that is the longer grace period,
 * because a task that stops quickly would be gone for all the time that the slow one takes.
 */
function compareRanks(one: Rank, other: Rank): number {
  return one.tier - other.tier || other.graceMs - one.graceMs;
}
