/**
 * The process of a one-off task starts when its client has attached, and stops when that client is
 * gone. So no output is lost, and no command runs unseen or a second time.
 */
import { abortable } from '../../lib/abortable.ts';
import { type Clock, deadline } from '../../lib/clock.ts';
import { ClusterError } from '../../lib/errors.ts';
import type { ExecOptions, Execution } from './port.ts';

const attachMs = 30_000;

export class Foreground {
  readonly #clock: Clock;
  readonly #client = Promise.withResolvers<{ readonly options: ExecOptions; readonly gone: AbortSignal }>();
  readonly #execution = Promise.withResolvers<Execution>();
  #hasClient = false;
  #hasBegun = false;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#execution.promise.catch(() => {}); // there may be no client to tell
  }

  /** Attaches the client, and resolves when the process runs. */
  attach(options: ExecOptions, gone: AbortSignal): Promise<Execution> {
    if (this.#hasClient) throw new ClusterError('conflict', 'another client is attached to this task');
    this.#hasClient = true;
    this.#client.resolve({ options, gone });
    return this.#execution.promise;
  }

  /**
   * Waits for the client, and then starts the process with `begin`. The `release` of the returned
   * execution must stop the process.
   */
  async start(signal: AbortSignal, begin: (options: ExecOptions) => Promise<Execution>): Promise<void> {
    if (this.#hasBegun) return void (await this.#execution.promise);
    const { options, gone } = await deadline(this.#clock, attachMs, abortable(this.#client.promise, signal), noClient);
    if (gone.aborted) throw noClient();
    this.#hasBegun = true;
    begin(options).then(this.#execution.resolve, this.#execution.reject);
    const execution = await this.#execution.promise;
    if (gone.aborted) execution.release();
    gone.addEventListener('abort', () => execution.release());
  }

  /** Ends the wait of a client whose process has not started. */
  cancel(): void {
    this.#execution.reject(new ClusterError('failed_precondition', 'the task was stopped before its command began'));
  }
}

export function noClient(): ClusterError {
  return new ClusterError('failed_precondition', 'the client of this one-off task is gone');
}

export function noOneOff(taskId: string): ClusterError {
  return new ClusterError('not_found', `task ${taskId} waits for no client`);
}
