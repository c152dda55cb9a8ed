/**
 * What an agent does when its host shuts down. It tells the managers, waits until no node routes to
 * its tasks, stops the containers, and reports each as halted. Managers that do not answer only
 * delay that.
 */

import { type Clock, deadline } from '../../lib/clock.ts';
import { deferred } from '../../lib/deferred.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import type { NodeDescription } from '../../model/objects.ts';
import { drainLimitMs } from '../../model/services/labels.ts';
import { TaskState } from '../../model/task-state.ts';
import type { RouteProxy } from '../network/network-driver.ts';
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
 * How long the halt waits for the withdrawal of its tasks, beyond their drain delay. The leader
 * waits up to ten seconds for other nodes.
 */
const withdrawalLimitMs = 12_000;
const reportLimitMs = 3_000;

export class Halt {
  readonly #options: HaltOptions;
  #withdrawn = deferred<void>();
  #done: Promise<void> | undefined;

  constructor(options: HaltOptions) {
    this.#options = options;
  }

  /** The promise of the halt. Undefined until `run` is called. */
  get done(): Promise<void> | undefined {
    return this.#done;
  }

  /**
   * Marks the node's description as halting once the halt has begun. The mark is part of the
   * description so that every later session begins with it too.
   */
  describe(host: NodeDescription): NodeDescription {
    return this.#done === undefined ? host : { ...host, halting: true };
  }

  /**
   * Ends the wait for the leader, because the leader has answered, or its session has ended and it
   * never will.
   */
  proceed(): void {
    this.#withdrawn.resolve();
  }

  /**
   * Starts the halt, or joins the one under way. Errors: `deadline` when a container does not stop.
   */
  run(): Promise<void> {
    this.#done ??= this.#run();
    return this.#done;
  }

  async #run(): Promise<void> {
    const { tasks, reporter, proxy, log } = this.#options;
    log.info('the host shuts down: stopping the containers');
    const announced = proxy?.announceShutdown();
    const running = tasks.list().filter(({ status }) => status.state === TaskState.running);
    const drainMs = Math.max(0, ...running.map(({ task }) => drainLimitMs(task.serviceLabels)));
    await this.#tolerate('taking the traffic from the tasks', drainMs + withdrawalLimitMs, this.#withdraw());
    await tasks.halt();
    await this.#tolerate('reporting the stopped tasks', reportLimitMs, reporter.delivered());
    log.info('the containers have stopped');
    await announced;
  }

  async #withdraw(): Promise<void> {
    const { session } = this.#options;
    this.#withdrawn = deferred();
    await session.describe();
    if (session.open) await this.#withdrawn.promise;
  }

  async #tolerate(doing: string, limitMs: number, work: Promise<void>): Promise<void> {
    const { clock, log } = this.#options;
    const late = () => new Error(`no answer from the managers in ${limitMs / 1000} s`);
    await deadline(clock, limitMs, work, late).catch((error) => log.warn(doing, { reason: messageOf(error) }));
  }
}
