/** Moves the tasks of a service with `node.services` once the services that it names have moved. */
import type { Service, Task } from '../../model/objects.ts';
import type { ChangeEvent, ClusterView } from '../../model/view.ts';
import { canTakeData, fitsElsewhere } from '../../scheduler/index.ts';
import { acceptsLeave } from '../../tasks/leave.ts';
import { followedBy, hasNeighbours, mayFollow } from '../../tasks/neighbours.ts';
import { mayMove } from '../../tasks/restarts.ts';
import { isRunningOn } from '../../tasks/task.ts';
import { isSettled } from '../../tasks/up-to-date.ts';
import { ownsVolume } from '../../tasks/volumes.ts';
import { CommitLoop, type Step } from '../store/commit-loop.ts';
import { askToLeave } from '../store/leave.ts';
import type { LeaderLoop, Transaction } from '../store/port.ts';
import type { OrchestratorOptions } from './options.ts';

/**
 * The next task to evict. One moves at a time, and only if a node has room for it: a task in the
 * wrong place is better than none. One with its own volume goes only with its data.
 */
function leftBehind(view: ClusterView, service: Service): Task | undefined {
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

/** Knows the followers, and which of them a change concerns. */
export class Followers {
  /** By service id: the names that it follows. */
  readonly #names = new Map<string, readonly string[]>();

  get ids(): Iterable<string> {
    return this.#names.keys();
  }

  /** Undefined: forget it. */
  set(id: string, service: Service | undefined): void {
    const names = service === undefined ? [] : followedBy(service.spec);
    if (names.length > 0) this.#names.set(id, names);
    else this.#names.delete(id);
  }

  *of({ serviceName }: Task): Iterable<string> {
    for (const [id, names] of this.#names) if (names.includes(serviceName.toLowerCase())) yield id;
  }

  has(id: string): boolean {
    return this.#names.has(id);
  }
}

export function followersLoop(options: OrchestratorOptions): LeaderLoop {
  const { store } = options;
  const followers = new Followers();
  const marked = new Set<string>();

  function record({ table, before, after }: ChangeEvent): void {
    if (table === 'service') followers.set((after ?? before)?.id ?? '', after);
    if (table === 'service' || table === 'node') for (const id of followers.ids) marked.add(id);
    if (table !== 'task' || after === undefined) return;
    for (const id of followers.of(after)) marked.add(id);
    if (followers.has(after.serviceId)) marked.add(after.serviceId);
  }

  function* steps(): Generator<Step<Service>, void> {
    for (const id of marked) {
      marked.delete(id);
      const service = store.view.get('service', id);
      yield service && leftBehind(store.view, service) && [service];
    }
  }

  const loop: CommitLoop = new CommitLoop({
    ...options,
    name: 'followers',
    doing: 'moving the tasks that follow a service',
    record: (events) => {
      for (const event of events) record(event);
      return marked.size > 0;
    },
    markAll: () => {
      for (const service of store.view.list('service')) followers.set(service.id, service);
      for (const id of followers.ids) marked.add(id);
      return [];
    },
    run: () => loop.work(steps(), { write: evict, again: ({ id }) => marked.add(id) }),
  });
  return loop;
}

function evict(tx: Transaction, { id }: Service): void {
  const service = tx.get('service', id);
  const task = service && leftBehind(tx, service);
  if (task !== undefined) askToLeave(tx, task, { reason: 'eviction' });
}
