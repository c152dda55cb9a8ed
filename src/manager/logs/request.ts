import { assert } from '../../lib/assert.ts';
import type { Clock } from '../../lib/clock.ts';
import { ClusterError } from '../../lib/errors.ts';
import { newId } from '../../lib/ids.ts';
import type { Random } from '../../lib/random.ts';
import { Signal } from '../../lib/signal.ts';
import { type LogLine, type LogQuery, logWindow } from '../../model/assignment.ts';
import type { Task } from '../../model/objects.ts';
import { isTerminal, TaskState } from '../../model/task-state.ts';
import type { ClusterView } from '../../model/view.ts';
import type { LogMessage, NodeSessions, SessionChange } from '../../rpc/node-sessions.ts';
import { hasContainer } from '../../tasks/task.ts';
import type { CommitEvent, Store } from '../store/port.ts';

export type LogSelector = { readonly serviceId: string } | { readonly taskId: string };

export interface LogRequestOptions {
  readonly store: Store;
  readonly dispatcher: NodeSessions;
  readonly clock: Clock;
  readonly random: Random;
  readonly selector: LogSelector;
  readonly query: LogQuery;
}

interface Subscription {
  readonly id: string;
  readonly nodeId: string;
  /** By task: the time of the last line before an interruption, or ''. Used to drop duplicates. */
  readonly after: ReadonlyMap<string, string>;
  waiting: number;
}

/** A task whose log was requested. */
interface Asked {
  readonly nodeId: string;
  /** It had ended by then, so its log was complete. */
  readonly hadEnded: boolean;
  /** Where its log resumes until a line of it has arrived. */
  readonly from: string;
  /** The time of its last received line, or ''. */
  last: string;
}

interface Batch {
  readonly subscription: Subscription;
  readonly lines: readonly LogLine[];
}

const taskIdsPerMessageMax = 1_000;
const reasonsMax = 10;

/**
 * One reader's request: a subscription per node that has matching tasks, in follow mode also of
 * tasks that appear later.
 */
export class LogRequest {
  readonly #options: LogRequestOptions;
  readonly #subscriptions = new Map<string, Subscription>();
  readonly #asked = new Map<string, Asked>();
  /** In follow mode: disconnected nodes, to resubscribe when they reconnect. */
  readonly #lost = new Set<string>();
  readonly #reasons = new Set<string>();
  readonly #batches: Batch[] = [];
  #failure: ClusterError | undefined;
  readonly #changed = new Signal();
  #unsubscribe = () => {};

  constructor(options: LogRequestOptions) {
    this.#options = options;
  }

  async *lines(signal: AbortSignal): AsyncGenerator<LogLine> {
    this.#open();
    while (!signal.aborted) {
      const batch = this.#batches.shift();
      if (batch !== undefined) {
        yield* batch.lines;
        this.#read(batch.subscription);
      } else if (this.#ended()) {
        break;
      } else {
        await this.#changed.next(signal);
      }
    }
    if (signal.aborted) return;
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#reasons.size > 0) throw incomplete([...this.#reasons]);
  }

  /** True when the message was for this request. */
  receive(nodeId: string, message: LogMessage): boolean {
    const subscription = this.#subscriptions.get(message.subscription);
    if (subscription === undefined || subscription.nodeId !== nodeId) return false;
    if (message.kind === 'logEnd') {
      this.#subscriptions.delete(subscription.id);
      if (message.error !== '') this.#warn(message.error.slice(0, 1_000));
    } else {
      this.#take(subscription, message.lines);
    }
    this.#changed.notify();
    return true;
  }

  sessionChanged(change: SessionChange): void {
    if (change.kind === 'stopped') {
      this.#failure ??= new ClusterError('unavailable', 'log stream closed: this manager is not the leader any more');
    } else if (change.kind === 'opened') {
      if (this.#lost.delete(change.nodeId)) this.#resume(change.nodeId);
    } else {
      this.#nodeLost(change.nodeId);
    }
    this.#changed.notify();
  }

  close(): void {
    this.#unsubscribe();
    for (const { id, nodeId } of this.#subscriptions.values())
      this.#options.dispatcher.sendTo(nodeId, { kind: 'logClose', subscription: id });
    this.#subscriptions.clear();
    this.#batches.length = 0;
  }

  #open(): void {
    const { store, selector, query } = this.#options;
    if ('taskId' in selector) {
      const task = store.view.get('task', selector.taskId);
      if (task === undefined) throw new ClusterError('not_found', `task ${selector.taskId} not found`);
      if (hasContainer(task) && store.view.get('node', task.nodeId) === undefined)
        this.#warn(`node ${task.nodeId} was removed, and the task's log with it`);
    }
    if ('serviceId' in selector && store.view.get('service', selector.serviceId) === undefined) {
      throw new ClusterError('not_found', `service ${selector.serviceId} not found`);
    }
    this.#ask(this.#matching());
    if (query.follow) this.#unsubscribe = store.subscribe((commit) => this.#record(commit));
  }

  #matching(): readonly Task[] {
    const { store, selector } = this.#options;
    const task = 'taskId' in selector ? store.view.get('task', selector.taskId) : undefined;
    const tasks =
      'serviceId' in selector ? [...store.view.tasksOfService(selector.serviceId)] : task === undefined ? [] : [task];
    return tasks.filter((task) => hasLog(task, store.view));
  }

  #record(commit: CommitEvent): void {
    const { selector, store } = this.#options;
    const fresh: Task[] = [];
    for (const { table, after } of commit.events) {
      if (table !== 'task' || after === undefined || !('status' in after) || !('slot' in after)) continue;
      const matches = 'taskId' in selector ? after.id === selector.taskId : after.serviceId === selector.serviceId;
      if (matches && hasLog(after, store.view) && !this.#asked.has(after.id)) fresh.push(after);
    }
    this.#ask(fresh, true);
    this.#changed.notify();
  }

  #ask(tasks: readonly Task[], fromStart = false): void {
    const { clock, query } = this.#options;
    const tail = fromStart ? -1 : query.tail;
    // In nanoseconds, as the times of lines, with which it is compared.
    const from = tail < 0 ? '' : new Date(clock.now() - 1).toISOString().replace('Z', '999999Z');
    const byNode = new Map<string, [string, string][]>();
    for (const { id, nodeId, status } of tasks) {
      this.#asked.set(id, { nodeId, hadEnded: isTerminal(status.state), from, last: '' });
      const others = byNode.get(nodeId);
      if (others === undefined) byNode.set(nodeId, [[id, '']]);
      else others.push([id, '']);
    }
    for (const [nodeId, positions] of byNode) this.#askNode(nodeId, positions, { ...query, tail });
  }

  /** Asks for all that the tasks wrote in the gap, also those that ended in it. */
  #resume(nodeId: string): void {
    const { query } = this.#options;
    const positions = [...this.#asked]
      .filter(([, asked]) => asked.nodeId === nodeId && !(asked.hadEnded && asked.last !== ''))
      .map(([id, { last, from }]) => [id, last || from] as const);
    // From the task that is furthest behind. `#take` drops the duplicates.
    const earliest = positions.reduce((min, [, time]) => Math.min(min, Date.parse(time) || 0), Infinity);
    this.#reasons.delete(notAvailable(nodeId));
    this.#askNode(nodeId, positions, { ...query, since: Math.max(query.since, earliest), tail: -1 });
  }

  #askNode(nodeId: string, positions: readonly (readonly [string, string])[], query: LogQuery): void {
    const { random, dispatcher } = this.#options;
    for (let at = 0; at < positions.length; at += taskIdsPerMessageMax) {
      const id = newId(random);
      const after = new Map(positions.slice(at, at + taskIdsPerMessageMax));
      if (dispatcher.sendTo(nodeId, { kind: 'logOpen', subscription: id, taskIds: [...after.keys()], query })) {
        this.#subscriptions.set(id, { id, nodeId, after, waiting: 0 });
      } else {
        this.#unavailable(nodeId);
      }
    }
  }

  #take(subscription: Subscription, lines: readonly LogLine[]): void {
    if (subscription.waiting >= logWindow) {
      this.#subscriptions.delete(subscription.id);
      this.#warn(`node ${subscription.nodeId} sent more than it was asked for`);
      return;
    }
    subscription.waiting += 1;
    const wanted = lines.filter(({ taskId, time }) => {
      const after = subscription.after.get(taskId);
      return after !== undefined && (after === '' || time > after);
    });
    for (const { taskId, time } of wanted) {
      const asked = this.#asked.get(taskId);
      if (asked !== undefined && time > asked.last) asked.last = time;
    }
    this.#batches.push({ subscription, lines: wanted });
  }

  #read(subscription: Subscription): void {
    subscription.waiting -= 1;
    assert(subscription.waiting >= 0, `node ${subscription.nodeId} has ${subscription.waiting} unread log batches`);
    if (!this.#subscriptions.has(subscription.id)) return;
    this.#options.dispatcher.sendTo(subscription.nodeId, {
      kind: 'logAck',
      subscription: subscription.id,
      messages: 1,
    });
  }

  #nodeLost(nodeId: string): void {
    let lost = false;
    for (const subscription of [...this.#subscriptions.values()]) {
      if (subscription.nodeId !== nodeId) continue;
      this.#subscriptions.delete(subscription.id);
      lost = true;
    }
    if (lost) this.#unavailable(nodeId);
  }

  #unavailable(nodeId: string): void {
    if (this.#options.query.follow) this.#lost.add(nodeId);
    this.#warn(notAvailable(nodeId));
  }

  #warn(reason: string): void {
    if (this.#reasons.size < reasonsMax) this.#reasons.add(reason);
  }

  #ended(): boolean {
    if (this.#failure !== undefined) return true;
    if (this.#subscriptions.size > 0) return false;
    const { query, selector, store } = this.#options;
    if (!query.follow) return true;
    // A service can have new tasks for as long as it exists; a task ends.
    if ('serviceId' in selector) return store.view.get('service', selector.serviceId) === undefined;
    const task = store.view.get('task', selector.taskId);
    return task === undefined || isTerminal(task.status.state);
  }
}

/** The log of a task goes when the task is removed, or its node is. */
function hasLog(task: Task, view: Pick<ClusterView, 'get'>): boolean {
  const isRemoved = task.desired === TaskState.remove && isTerminal(task.status.state);
  return hasContainer(task) && !isRemoved && view.get('node', task.nodeId) !== undefined;
}

function notAvailable(nodeId: string): string {
  return `node ${nodeId} is not available`;
}

function incomplete(reasons: readonly string[]): ClusterError {
  return new ClusterError(
    'unavailable',
    `warning: incomplete log stream. some logs could not be retrieved for the following reasons: ${reasons.join(', ')}`,
  );
}
