/**
 * Forwards one task's log from the node's log files, so containers never block on the server. Lines
 * written during an outage are sent later, unless rotated away. The position is persisted: an agent
 * restart resends at most the last second.
 */
import { writeAtomically } from '../../../lib/atomic-file.ts';
import { Backoff } from '../../../lib/backoff.ts';
import { type Clock, deadline, sleep } from '../../../lib/clock.ts';
import { ClusterError, isKind, messageOf } from '../../../lib/errors.ts';
import type { Log } from '../../../lib/log.ts';
import type { Random } from '../../../lib/random.ts';
import { readOrUndefined } from '../../system/files.ts';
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
  /** Reports the current problem. An empty message clears it. */
  readonly onProblem: (message: string) => void;
}

type Sent = Record<keyof Offsets, number>;

const retryMs = { firstMs: 1_000, maxMs: 60_000 };
/** Timeout for a server that accepts the connection but never responds. */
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

  /**
   * Stops forwarding, after waiting up to `flushMs` for unsent lines. The next forwarder resumes at
   * the saved position.
   */
  async stop(flushMs = 0): Promise<void> {
    const late = () => new ClusterError('deadline', 'the log server is too slow');
    if (flushMs > 0) await deadline(this.#options.clock, flushMs, this.#done, late).catch(() => {});
    this.#stopping.abort();
    this.#attempt.abort();
    await this.#done;
    this.#options.onProblem('');
  }

  /** Bytes of output after the position that the server has reached. */
  get unsentBytes(): number {
    return this.#options.log.totalBytes - this.#sent.stdout - this.#sent.stderr;
  }

  async #run(): Promise<void> {
    const { log, path, sender } = this.#options;
    const { signal } = this.#stopping;
    const stored = log.files.offsets;
    try {
      const text = await readOrUndefined(path);
      if (text !== undefined && text !== '') this.#sent = JSON.parse(text) as Sent;
      // A power cut may have taken lines that were sent, and new ones then get their offsets.
      for (const stream of ['stdout', 'stderr'] as const)
        this.#sent[stream] = Math.min(this.#sent[stream], stored[stream]);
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
        await Promise.race([sender.send(lines, this.#attempt.signal), this.#sendTimeout(this.#attempt.signal)]);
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

  /** Rejects on timeout, or when the attempt is aborted. */
  async #sendTimeout(attempt: AbortSignal): Promise<never> {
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
    await writeAtomically(this.#options.path, JSON.stringify(this.#sent), { durable: false });
  }
}
