/**
 * Says why a task is on its node. The answer goes by the current state, because the state at the
 * time of the placement is not kept.
 */

import type { Task } from '../model/objects.ts';
import { spreadLevels, spreadValue } from '../model/values/constraint.ts';
import { neighboursOf } from '../tasks/neighbours.ts';
import { filtersFor, firstRefusal } from './filters.ts';
import type { FitContext } from './node-fit.ts';
import { refusalWords } from './node-fit.ts';
import type { NodeInfo } from './node-info.ts';
import { faultyAfterFailures, groupKey } from './node-info.ts';

export function whyThere(task: Task, context: FitContext): string {
  const own = context.index.get(task.nodeId);
  if (own === undefined) return 'its node was removed';
  if (task.pinned === true) return 'the service is global: it has one task on each node that fits';
  const neighbours = neighboursOf(task.spec, task.serviceLabels).map(
    ({ value, isBeside }) => `; it asks for node.services ${isBeside ? '==' : '!='} ${value}`,
  );
  return own.without(task.id, () => compare(task, own, context)) + neighbours.join('');
}

function compare(task: Task, own: NodeInfo, { index, now, view }: FitContext): string {
  const filters = filtersFor(task);
  const fit = [...index.infos()].filter((info) => info !== own && firstRefusal(filters, info) === undefined);
  const refusal = firstRefusal(filters, own);
  const total = index.size;
  const reason = refusal === undefined ? '' : refusalWords(refusal, own, task, view).reason;
  const still = reason === '' ? '' : `; it would not be placed here now: ${reason}`;
  if (fit.length === 0) return `no other node of ${total} fits${still}`;
  const sound = fit.filter(({ isUnfit }) => !isUnfit);
  const head = `${fit.length + 1} of ${total} nodes fit`;
  if (sound.length === 0) return `${head}, but no other one can start tasks${still}`;
  const unfit =
    sound.length === fit.length ? '' : `, but ${fit.length - sound.length} of the others cannot start tasks`;
  return `${head}${unfit}; ${advantage(task, own, sound, now)}${spread(task, own)}${still}`;
}

function advantage(task: Task, own: NodeInfo, others: readonly NodeInfo[], now: number): string {
  const failures = (info: NodeInfo) => info.failures(groupKey(task), now);
  const faulty = others.filter((info) => failures(info) >= faultyAfterFailures).length;
  const note = faulty === 0 ? '' : `; ${faulty} are avoided because the service failed there recently`;
  const mine = own.countActiveTasks(task.serviceId);
  const least = Math.min(...others.map((info) => info.countActiveTasks(task.serviceId)));
  if (mine < least) return `this one has the fewest other tasks of the service (${mine}, the next has ${least})${note}`;
  if (mine > least)
    return `another node now has fewer tasks of the service (${least}; this one has ${mine} besides this task)${note}`;
  const equals = others.filter((info) => info.countActiveTasks(task.serviceId) === least);
  const tenths = Math.min(...equals.map((info) => info.reservedTenths));
  if (own.reservedTenths < tenths)
    return `of the nodes with the fewest tasks of the service, this one has the most unreserved resources${note}`;
  const tasks = Math.min(...equals.map((info) => info.taskCount));
  if (own.taskCount < tasks)
    return `of the nodes with the fewest tasks of the service, this one has the fewest tasks in all (${own.taskCount})${note}`;
  return `this one is as good as the best of them${note}`;
}

function spread(task: Task, own: NodeInfo): string {
  const levels = spreadLevels(task.spec.Placement);
  if (levels.length === 0) return '';
  const values = levels.map((level) => `${level} = ${spreadValue(level, own.node) || 'not set'}`);
  return `; spread over ${values.join(', ')}`;
}
