/**
 * Keeps a ClusterState up to date through the API. It subscribes to events, then lists everything,
 * and from then on reads only the objects that events name. It never writes.
 */

import type { ApiEvent, ApiNode, Client } from '../client/index.ts';
import { inParts } from '../client/request.ts';
import { abortable } from '../lib/abortable.ts';
import { Backoff } from '../lib/backoff.ts';
import { type Clock, deadline, sleep } from '../lib/clock.ts';
import { ClusterError, messageOf } from '../lib/errors.ts';
import { Signal } from '../lib/signal.ts';
import type { Problem } from '../model/problem.ts';
import { isTerminal, stateOf, TaskState } from '../model/task-state.ts';
import { nodeRow, serviceRow, taskRow } from './rows.ts';
import { type ClusterState, emptyState, replaceRows } from './state.ts';

export type ClusterSource = Pick<Client, 'changes' | 'problems'> & {
  readonly [Resource in 'nodes' | 'services' | 'tasks']: Pick<Client[Resource], 'list'>;
};

const batchMs = 250;
/** The most objects that the events of one batch may name. With more, the whole lists are read. */
const idsMax = 200;
/**
 * How often the managers and the problems are read. No event reports an election, a lost quorum, or
 * a problem that comes or goes with time.
 */
const managerCheckMs = 5_000;
const answerMs = 20_000;

/**
 * Yields a state after each change, at most four a second, until `signal` aborts. Never throws: a
 * failure becomes the `error` of a state with the last known rows, and the watch then connects
 * again.
 */
export async function* watchCluster(
  source: ClusterSource,
  clock: Clock,
  signal: AbortSignal,
): AsyncGenerator<ClusterState> {
  const backoff = new Backoff({ firstMs: 500, maxMs: 5_000 });
  let state = emptyState;
  while (!signal.aborted) {
    const subscription = new Subscription(source, clock);
    const close = () => subscription.close(signal.reason);
    signal.addEventListener('abort', close);
    try {
      for (;;) {
        const before = state;
        state = await subscription.next(before);
        backoff.reset();
        if (!isSame(before, state)) yield state;
        await sleep(clock, batchMs, signal);
      }
    } catch (error) {
      if (signal.aborted) return;
      state = { ...state, error: messageOf(error) };
    } finally {
      signal.removeEventListener('abort', close);
      close();
    }
    yield state;
    await sleep(clock, backoff.nextMs(), signal).catch(() => {});
  }
}

function isSame(a: ClusterState, b: ClusterState): boolean {
  return (['loaded', 'error', 'problems', 'nodes', 'services', 'tasks'] as const).every((key) => a[key] === b[key]);
}

/** What has to be read again. */
interface Stale {
  all: boolean;
  managers: boolean;
  problems: boolean;
  readonly nodes: Set<string>;
  readonly services: Set<string>;
  readonly tasks: Set<string>;
}

function nothingStale(): Stale {
  return { all: false, managers: false, problems: false, nodes: new Set(), services: new Set(), tasks: new Set() };
}

/** One connection to the event stream. */
class Subscription {
  readonly #source: ClusterSource;
  readonly #clock: Clock;
  readonly #closed = new AbortController();
  readonly #changed = new Signal();
  #stale: Stale | undefined;

  constructor(source: ClusterSource, clock: Clock) {
    this.#source = source;
    this.#clock = clock;
    this.#listen().catch((error: unknown) => this.close(error));
  }

  close(reason: unknown): void {
    this.#closed.abort(reason);
  }

  /** Waits until something is stale and reads it. Throws once the stream has ended. */
  next(state: ClusterState): Promise<ClusterState> {
    const silent = () => new ClusterError('deadline', `The manager has not answered for ${answerMs / 1000} s`);
    return deadline(this.#clock, answerMs, abortable(this.#read(state), this.#closed.signal), silent);
  }

  async #read(state: ClusterState): Promise<ClusterState> {
    await this.#changed.until(() => this.#stale !== undefined, this.#closed.signal);
    const stale = this.#stale ?? nothingStale();
    this.#stale = undefined;
    return stale.all ? readAll(this.#source, state) : readStale(this.#source, state, stale);
  }

  async #listen(): Promise<void> {
    const onOpen = () => {
      this.#mark().all = true;
      this.#checkManagers().catch((error: unknown) => this.close(error));
    };
    for await (const event of this.#source.changes(this.#closed.signal, onOpen)) this.#note(event);
    throw new ClusterError('unavailable', 'The manager has closed the connection');
  }

  async #checkManagers(): Promise<never> {
    for (;;) {
      await sleep(this.#clock, managerCheckMs, this.#closed.signal);
      Object.assign(this.#mark(), { managers: true, problems: true });
    }
  }

  #note({ Type, Actor: { ID = '', Attributes = {} } = {}, message }: ApiEvent): void {
    if (message !== undefined) throw new ClusterError('unavailable', message);
    const stale = this.#mark();
    if (stale.nodes.size + stale.tasks.size + stale.services.size >= idsMax) stale.all = true;
    if (stale.all) return;
    if (Type === 'node') stale.nodes.add(ID);
    if (Type === 'task') stale.tasks.add(ID);
    if (Type === 'node' || Type === 'certificate') stale.problems = true;
    else stale.services.add(Attributes['service.id'] ?? ID);
  }

  #mark(): Stale {
    this.#stale ??= nothingStale();
    this.#changed.notify();
    return this.#stale;
  }
}

async function readAll(source: ClusterSource, state: ClusterState): Promise<ClusterState> {
  const [problems, nodes, services, tasks] = await Promise.all([
    source.problems(),
    source.nodes.list(),
    source.services.list({}, { status: true }),
    source.tasks.list(),
  ]);
  const taskRows = replaceRows(state.tasks, tasks.map(taskRow));
  return {
    loaded: true,
    error: '',
    problems: clusterProblems(state, problems),
    nodes: replaceRows(state.nodes, nodes.map(nodeRow)),
    services: replaceRows(
      state.services,
      services.map((service) => serviceRow(service, taskRows)),
    ),
    tasks: taskRows,
  };
}

async function readStale(source: ClusterSource, state: ClusterState, stale: Stale): Promise<ClusterState> {
  if (stale.nodes.size > 0) markTasksOfNodes(state, stale);
  const problems = stale.problems ? await source.problems() : undefined;
  for (const id of problems === undefined ? [] : changedServices(state, problems)) stale.services.add(id);
  const [managers, nodes, services, tasks] = await Promise.all([
    stale.managers ? readManagers(source, state) : [],
    inParts(stale.nodes, (id) => source.nodes.list({ id })),
    inParts(stale.services, (id) => source.services.list({ id }, { status: true })),
    inParts(stale.tasks, (id) => source.tasks.list({ id })),
  ]);
  const taskRows = replaceRows(state.tasks, tasks.map(taskRow), stale.tasks);
  return {
    ...state,
    problems: clusterProblems(state, problems ?? state.problems),
    nodes: replaceRows(state.nodes, [...managers, ...nodes].map(nodeRow), stale.nodes),
    services: replaceRows(
      state.services,
      services.map((service) => serviceRow(service, taskRows)),
      stale.services,
    ),
    tasks: taskRows,
  };
}

/**
 * Marks what changes with the stale nodes, without an event of its own. A node's state decides
 * whether its tasks count as running, and what pending tasks are advised.
 */
function markTasksOfNodes({ tasks }: ClusterState, stale: Stale): void {
  for (const { id, nodeId, serviceId, state } of tasks.values()) {
    const hasEnded = isTerminal(stateOf(state) ?? TaskState.running);
    if (hasEnded || (state !== 'pending' && !stale.nodes.has(nodeId))) continue;
    stale.tasks.add(id);
    stale.services.add(serviceId);
  }
}

/**
 * Picks the problems that are not about a service. Returns the list of `state` itself if nothing
 * has changed.
 */
function clusterProblems(state: ClusterState, all: readonly Problem[]): readonly Problem[] {
  const problems = all.filter(({ subject }) => subject.kind !== 'service');
  return JSON.stringify(problems) === JSON.stringify(state.problems) ? state.problems : problems;
}

/** Lists the ids of the services whose rows have other problems than those in `all`. */
function changedServices({ services }: ClusterState, all: readonly Problem[]): readonly string[] {
  const byId = Map.groupBy(all, ({ subject }) => subject.id);
  const changed = [...services.values()].filter(
    ({ id, problems }) => JSON.stringify(problems) !== JSON.stringify(byId.get(id) ?? []),
  );
  return changed.map(({ id }) => id);
}

/**
 * Reads the managers, including demoted nodes, which leave the Raft group some time after their
 * role has changed.
 */
async function readManagers(source: ClusterSource, { nodes }: ClusterState): Promise<ApiNode[]> {
  const managers = await source.nodes.list({ role: ['manager'] });
  const demoted = [...nodes.values()].filter(
    ({ id, manager }) => manager !== '' && !managers.some(({ ID }) => ID === id),
  );
  return demoted.length === 0
    ? managers
    : [...managers, ...(await source.nodes.list({ id: demoted.map(({ id }) => id) }))];
}
