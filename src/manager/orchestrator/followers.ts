/**
 * A follower is a service with a constraint on `node.services`: it runs beside the services that it
 * names, or away from them. When those move, this loop moves the follower's tasks.
 */
import type { Service, Task } from '../../model/objects.ts';
import type { ChangeEvent, ClusterView } from '../../model/view.ts';
import { canTakeData, fitsElsewhere } from '../../scheduler/index.ts';
import { acceptsLeave } from '../../tasks/leave.ts';
import { followedBy, hasNeighbours, mayFollow } from '../../tasks/neighbours.ts';
import { mayMove } from '../../tasks/restarts.ts';
import { isRunningOn } from '../../tasks/task.ts';
import { isSettled } from '../../tasks/up-to-date.ts';
import { ownsVolume } from '../../volumes/ownership.ts';
import { CommitLoop, type Step } from '../store/commit-loop.ts';
import type { LeaderLoop, Transaction } from '../store/port.ts';
import { askToLeave } from '../writes/leave.ts';
import type { OrchestratorOptions } from './options.ts';

/**
 * Finds the follower's next task to evict from a node that no longer meets its constraint. One task
 * moves at a time, and only if another node has room for it: a task in the wrong place is better
 * than none. A task with its own volume goes only with its data.
 */
function findTaskToEvict(view: ClusterView, service: Service): Task | undefined {
  if (service.spec.Mode.Replicated === undefined) return undefined;
  const tasks = [...view.tasksOfService(service.id)].filter((task) => isRunningOn(task, view.get('node', task.nodeId)));
  if (tasks.some((task) => !acceptsLeave(task, 'eviction'))) return undefined;
  const task = tasks.find(
    (one) =>
      view.get('node', one.nodeId)?.spec.Availability === 'active' &&
      mayMove(one) &&
      isSettled(one, service) &&
      !hasNeighbours(view, service.spec, one.nodeId),
  );
  if (task === undefined || !mayFollow(view, service) || !fitsElsewhere(view, service, task)) return undefined;
  return !ownsVolume(view, service.spec) || canTakeData(view, task) ? task : undefined;
}

/** An index of the followers, which tells whom the change of a task concerns. */
export class Followers {
  /** By the follower's id: the names of the services that it follows, in lower case. */
  readonly #followedNames = new Map<string, readonly string[]>();

  get ids(): Iterable<string> {
    return this.#followedNames.keys();
  }

  /** Records whom the service follows. It is forgotten if it follows none, or is undefined. */
  set(id: string, service: Service | undefined): void {
    const names = service === undefined ? [] : followedBy(service.spec);
    if (names.length > 0) this.#followedNames.set(id, names);
    else this.#followedNames.delete(id);
  }

  /** Yields the ids of the services that follow this task's service. */
  *listFollowing({ serviceName }: Task): Iterable<string> {
    for (const [id, names] of this.#followedNames) if (names.includes(serviceName.toLowerCase())) yield id;
  }

  has(id: string): boolean {
    return this.#followedNames.has(id);
  }
}

/** Creates the loop that checks followers after each change that concerns them. */
export function followersLoop(options: OrchestratorOptions): LeaderLoop {
  const { store } = options;
  const followers = new Followers();
  const idsToCheck = new Set<string>();

  function markConcerned({ table, before, after }: ChangeEvent): void {
    if (table === 'service') followers.set((after ?? before)?.id ?? '', after);
    if (table === 'service' || table === 'node') for (const id of followers.ids) idsToCheck.add(id);
    if (table !== 'task' || after === undefined) return;
    for (const id of followers.listFollowing(after)) idsToCheck.add(id);
    if (followers.has(after.serviceId)) idsToCheck.add(after.serviceId);
  }

  function* checkMarked(): Generator<Step<Service>, void> {
    for (const id of idsToCheck) {
      idsToCheck.delete(id);
      const service = store.view.get('service', id);
      yield service && findTaskToEvict(store.view, service) && [service];
    }
  }

  const loop: CommitLoop = new CommitLoop({
    ...options,
    name: 'followers',
    doing: 'moving the tasks that follow a service',
    record: (events) => {
      for (const event of events) markConcerned(event);
      return idsToCheck.size > 0;
    },
    markAll: () => {
      for (const service of store.view.list('service')) followers.set(service.id, service);
      for (const id of followers.ids) idsToCheck.add(id);
      return [];
    },
    run: () => loop.work(checkMarked(), { write: evict, again: ({ id }) => idsToCheck.add(id) }),
  });
  return loop;
}

/**
 * Asks the follower's next task to leave. The task is chosen anew, since the store may have
 * changed.
 */
function evict(tx: Transaction, { id }: Service): void {
  const service = tx.get('service', id);
  const task = service && findTaskToEvict(tx, service);
  if (task !== undefined) askToLeave(tx, task, { reason: 'eviction' });
}
