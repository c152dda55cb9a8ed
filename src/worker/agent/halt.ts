/**
 * What an agent does when its host shuts down. It tells the managers, and then stops each task in
 * its turn (`halt-order.ts`): it waits until no node routes to the task, stops the container, and
 * reports the task as halted. Managers that do not answer only delay that.
 */

import { type Clock, deadline, sleep } from '../../lib/clock.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { Loop } from '../../lib/loop.ts';
import { Signal } from '../../lib/signal.ts';
import { awaitingHaltMax } from '../../model/node.ts';
import type { NodeDescription } from '../../model/objects.ts';
import { drainLimitMs } from '../../model/services/labels.ts';
import type { RouteProxy } from '../network/network-driver.ts';
import { planHalt, type Turn } from './halt-order.ts';
import type { Reporter } from './reporter.ts';
import type { ManagerSession } from './session.ts';
import type { NodeTasks } from './tasks/node-tasks.ts';

export interface HaltOptions {
  readonly tasks: NodeTasks;
  readonly session: Pick<ManagerSession, 'open' | 'describe'>;
  readonly reporter: Pick<Reporter, 'delivered'>;
  readonly proxy: Pick<RouteProxy, 'announceShutdown'> | undefined;
  readonly clock: Clock;
  readonly log: Log;
}

/**
 * How long a task waits for its withdrawal, beyond its drain delay. The leader waits up to ten
 * seconds for other nodes.
 */
const withdrawalLimitMs = 12_000;
/** How long before its latest signal a task's turn comes, so that it is withdrawn by then. */
const withdrawalLeadMs = 15_000;
/** How long a task may wait for its withdrawal even though its signal is overdue. */
const withdrawalMsMin = 5_000;
/** How long after the end of a session a new leader is expected. */
const electionLimitMs = 10_000;
const electionPollMs = 100;
/** How long the leader may take for an answer, with an election before it. */
const answerLimitMs = 3_000 + electionLimitMs;
/** The leader ends the session of a node that keeps describing itself more often than this. */
const describeEveryMs = 1_000;

export class Halt {
  readonly #options: HaltOptions;
  readonly #describing: Loop;
  readonly #over = new AbortController();
  /** Fires when the leader has answered, or its session has ended. */
  readonly #news = new Signal();
  /** The ids of the tasks whose turn has not come. Undefined: the halt has not begun. */
  #awaiting: Set<string> | undefined;
  /** What the leader has named as movable. Undefined: it has not answered. */
  #movableIds: ReadonlySet<string> | undefined;
  /** The tasks to which nodes may still route, by the leader's last answer. Undefined: all. */
  #routedIds: ReadonlySet<string> | undefined;
  /** Set once the node gives up all its traffic. Resolves when balancers have had their time. */
  #closed: Promise<void> | undefined;
  /** When the last session ended, by the monotonic clock. */
  #sessionEndedAt = Number.NEGATIVE_INFINITY;
  #beganAt = 0;
  #done: Promise<void> | undefined;

  constructor(options: HaltOptions) {
    this.#options = options;
    const { session, clock, log } = options;
    const describe = async () => {
      await session.describe();
      await sleep(clock, describeEveryMs, this.#over.signal).catch(() => {});
    };
    this.#describing = new Loop(clock, describe, (error) =>
      log.warn('telling the managers of the shutdown', { reason: messageOf(error) }),
    );
  }

  /** The promise of the halt. Undefined until `run` is called. */
  get done(): Promise<void> | undefined {
    return this.#done;
  }

  /**
   * Adds to the node's description how far the halt has come. That is part of the description so
   * that every later session begins with it too.
   */
  describe(host: NodeDescription): NodeDescription {
    if (this.#closed !== undefined) return { ...host, halting: true };
    return this.#awaiting ? { ...host, awaitingHalt: [...this.#awaiting].slice(0, awaitingHaltMax) } : host;
  }

  /** Notes which tasks the leader would replace on other nodes. */
  noteMovable(taskIds: readonly string[]): void {
    this.#movableIds = new Set(taskIds);
    this.#news.notify();
  }

  /** Notes that no node routes to this node's tasks any more, but for those in `except`. */
  noteWithdrawn(except: readonly string[] = []): void {
    this.#routedIds = new Set(except);
    this.#news.notify();
  }

  /** Notes that the session has ended, which begins the wait for a new leader. */
  noteSessionEnd(): void {
    this.#sessionEndedAt = this.#options.clock.monotonic();
    this.#news.notify();
  }

  /**
   * Starts the halt, or joins the one under way. `spentMs`: how long ago the shutdown began.
   * Errors: `deadline` when a container does not stop.
   */
  run(spentMs = 0): Promise<void> {
    this.#done ??= this.#run(spentMs).finally(() => {
      this.#over.abort();
      void this.#describing.stop();
    });
    return this.#done;
  }

  async #run(spentMs: number): Promise<void> {
    const { tasks, clock, log } = this.#options;
    log.info('the host shuts down: stopping the containers');
    this.#beganAt = clock.monotonic() - spentMs;
    const started = await tasks.announceHalt();
    this.#awaiting = new Set(started.map(({ id }) => id));
    if (started.length === 0) this.#close();
    await this.#tolerate('asking which tasks can run elsewhere', answerLimitMs, this.#announce());
    // Without an answer, no task counts as movable: only a leader could replace it.
    const turns = planHalt(started, this.#movableIds ?? new Set());
    const stops = new Map(turns.map(({ task }) => [task.id, Promise.withResolvers<void>()]));
    await Promise.all(
      turns.map(async (turn) => {
        await this.#awaitTurn(turn, Promise.all(turn.after.flatMap((id) => stops.get(id)?.promise ?? [])));
        await this.#withdraw(turn);
        await tasks.haltTask(turn.task.id);
        stops.get(turn.task.id)?.resolve();
      }),
    );
    await tasks.finishHalt();
    await this.#tolerate('reporting the stopped tasks', answerLimitMs, this.#report());
    log.info('the containers have stopped');
    await this.#closed;
  }

  async #announce(): Promise<void> {
    const { session } = this.#options;
    await session.describe();
    await this.#awaitLeader(() => this.#movableIds !== undefined);
  }

  /** Waits until the stops are stored, so that other nodes can take the tasks over at once. */
  async #report(): Promise<void> {
    const { reporter, session } = this.#options;
    await reporter.delivered(); // which also ends with the session
    await this.#awaitLeader(() => session.open);
    await reporter.delivered();
  }

  /**
   * Waits until a leader has answered, or the session has been gone for longer than an election
   * takes. That time passes once for all tasks, so a cluster that is switched off loses little.
   */
  async #awaitLeader(hasAnswered: () => boolean): Promise<void> {
    const { session, clock } = this.#options;
    const { signal } = this.#over;
    while (!hasAnswered() && !signal.aborted) {
      if (session.open) await this.#news.next(signal);
      else if (clock.monotonic() < this.#sessionEndedAt + electionLimitMs) await sleep(clock, electionPollMs, signal);
      else return;
    }
  }

  /** Waits until the `earlier` tasks have stopped, or the task's grace period needs the time. */
  async #awaitTurn({ task, after, signalByMs }: Turn, earlier: Promise<unknown>): Promise<void> {
    if (after.length === 0) return;
    const { clock, log } = this.#options;
    const leftMs = Math.max(0, this.#msUntil(signalByMs) - withdrawalLeadMs);
    const late = () => new Error('its grace period would not end within the 30 minutes of a shutdown');
    await deadline(clock, leftMs, earlier, late).catch((error) =>
      log.warn('a task stops before its turn', { task: task.id, reason: messageOf(error) }),
    );
  }

  /** Has the task taken out of the routes and the DNS, and waits for that if the leader answers. */
  async #withdraw({ task, signalByMs }: Turn): Promise<void> {
    this.#awaiting?.delete(task.id);
    if (this.#awaiting?.size === 0) this.#close();
    this.#describing.trigger();
    const withdrawal = this.#awaitLeader(() => this.#routedIds?.has(task.id) === false);
    const neededMs = drainLimitMs(task.serviceLabels) + withdrawalLimitMs;
    const limitMs = Math.min(neededMs, Math.max(withdrawalMsMin, this.#msUntil(signalByMs)));
    await this.#tolerate(`taking the traffic from task ${task.id}`, limitMs, withdrawal);
  }

  /** Gives up all traffic, also that which balancers send to this node's proxy. */
  #close(): void {
    this.#closed ??= this.#options.proxy?.announceShutdown() ?? Promise.resolve();
  }

  #msUntil(sinceBeginningMs: number): number {
    return Math.floor(this.#beganAt + sinceBeginningMs - this.#options.clock.monotonic());
  }

  async #tolerate(doing: string, limitMs: number, work: Promise<void>): Promise<void> {
    const { clock, log } = this.#options;
    const late = () => new Error(`no answer from the managers in ${Math.round(limitMs / 1000)} s`);
    await deadline(clock, limitMs, work, late).catch((error) => log.warn(doing, { reason: messageOf(error) }));
  }
}
