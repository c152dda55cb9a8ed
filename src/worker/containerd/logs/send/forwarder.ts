/**
 * Sends one task's log to its server, from the files that the node keeps of it anyway. So no
 * container waits for a log server. What is written while the server is away arrives later, as far
 * as the files reach back. The position is on disk: after a restart of the agent at most the last
 * second is sent twice.
 */
import { Backoff } from '../../../../lib/backoff.ts';
import { type Clock, deadline, sleep } from '../../../../lib/clock.ts';
import { ClusterError, isKind, messageOf } from '../../../../lib/errors.ts';
import type { Log } from '../../../../lib/log.ts';
import type { Random } from '../../../../lib/random.ts';
import { readOrUndefined, writeAtomically } from '../../../storage/files.ts';
import type { StoredLine } from '../line.ts';
import type { TaskLog } from '../task-log.ts';
import type { LogSender } from './sender.ts';
import { type Offsets, unsentLines } from './unsent.ts';

export interface ForwarderOptions {
  readonly log: TaskLog;
  readonly sender: LogSender;
  /** The file with the position. */
  readonly path: string;
  /** For messages: `fluentd`. */
  readonly driver: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly warn: Log['warn'];
  /** What is wrong now; empty: nothing. */
  readonly onProblem: (message: string) => void;
}

type Sent = Record<keyof Offsets, number>;

const retryMs = { firstMs: 1_000, maxMs: 60_000 };
/** A server that accepts a connection and then says nothing. */
const sendLimitMs = 30_000;
const saveMs = 1_000;

export class Forwarder {
  readonly #options: ForwarderOptions;
  readonly #stopping = new AbortController();
  readonly #done: Promise<void>;
  #attempt = new AbortController();
  #sent: Sent = { stdout: 0, stderr: 0 };
  #savedAt = Number.NEGATIVE_INFINITY;
  #lostBytes = 0;

  constructor(options: ForwarderOptions) {
    this.#options = options;
    this.#done = this.#run().catch((error: unknown) => {
      if (!this.#stopping.signal.aborted) options.warn('sending a log', { reason: messageOf(error) });
    });
  }

  /** Gives the rest `patienceMs` to arrive. The next forwarder continues from there. */
  async stop(patienceMs = 0): Promise<void> {
    const late = () => new ClusterError('deadline', 'the log server is too slow');
    if (patienceMs > 0) await deadline(this.#options.clock, patienceMs, this.#done, late).catch(() => {});
    this.#stopping.abort();
    this.#attempt.abort();
    await this.#done;
    this.#options.onProblem('');
  }

  async #run(): Promise<void> {
    const { log, path, sender } = this.#options;
    const { signal } = this.#stopping;
    try {
      const text = await readOrUndefined(path);
      if (text !== undefined && text !== '') this.#sent = JSON.parse(text) as Sent;
      for await (const { lines, lostBytes } of unsentLines(log, this.#sent, signal)) {
        if (lostBytes > 0) this.#lost(lostBytes);
        await this.#send(lines);
        for (const { stream, end } of lines) this.#sent[stream] = end;
        await this.#save(false);
      }
    } finally {
      sender.close();
      await this.#save(true);
    }
  }

  async #send(lines: readonly StoredLine[]): Promise<void> {
    const { sender, clock, random, driver, onProblem } = this.#options;
    const { signal } = this.#stopping;
    const backoff = new Backoff({ ...retryMs, random });
    for (;;) {
      signal.throwIfAborted();
      this.#attempt = new AbortController();
      try {
        await Promise.race([sender.send(lines, this.#attempt.signal), this.#lateness(this.#attempt.signal)]);
        return onProblem(this.#lossText());
      } catch (error) {
        sender.close();
        signal.throwIfAborted();
        if (isKind(error, 'invalid')) {
          this.#options.warn('a log server refuses lines', { driver, reason: error.message, lines: lines.length });
          return onProblem(`the ${driver} server refuses lines: ${error.message}`);
        }
        onProblem(`the ${driver} server does not take the log: ${messageOf(error)}: it is kept and sent later`);
      } finally {
        this.#attempt.abort();
      }
      await sleep(clock, backoff.nextMs(), signal);
    }
  }

  /** Rejects: after the limit, or when the attempt is over. */
  async #lateness(attempt: AbortSignal): Promise<never> {
    await sleep(this.#options.clock, sendLimitMs, attempt);
    throw new ClusterError('deadline', `no answer in ${sendLimitMs / 1000} s`);
  }

  #lost(bytes: number): void {
    this.#lostBytes += bytes;
    this.#options.warn('a log was rotated away before its server took it', { bytes: this.#lostBytes });
  }

  #lossText(): string {
    if (this.#lostBytes === 0) return '';
    return `${this.#lostBytes} bytes of the log were rotated away before the ${this.#options.driver} server took them`;
  }

  async #save(isLast: boolean): Promise<void> {
    const now = this.#options.clock.monotonic();
    if (!isLast && now - this.#savedAt < saveMs) return;
    this.#savedAt = now;
    await writeAtomically(this.#options.path, JSON.stringify(this.#sent), false);
  }
}
