/** Tells the leader whose past logs this node has, since only it knows which services are gone. */
import type { Cancel, Clock } from '../../lib/clock.ts';
import { pastFilesMax } from '../../model/log-read.ts';
import type { AgentMessage } from '../../model/messages/assignment.ts';
import type { PastLogs } from '../executor/port.ts';

interface PastReportsOptions {
  readonly past: PastLogs;
  readonly clock: Clock;
  readonly send: (message: AgentMessage) => boolean;
}

const reportEveryMs = 60_000;
/**
 * The delay of the report after a task was dropped, which may be that of a removed service. The
 * delay lets the many tasks that are dropped together share one report.
 */
const afterDropMs = 1_000;

export class PastReports {
  readonly #options: PastReportsOptions;
  /** The timer of the next report. Undefined while the reports are stopped. */
  #next: { readonly delayMs: number; readonly cancel: Cancel } | undefined;

  constructor(options: PastReportsOptions) {
    this.#options = options;
    options.past.onDropped(() => {
      if (this.#next?.delayMs === reportEveryMs) this.#reportIn(afterDropMs);
    });
  }

  /** Reports now, and every minute from then on. Call it whenever a session opens. */
  start(): void {
    const { past, send } = this.#options;
    send({ kind: 'pastLogs', serviceIds: past.listServices().slice(0, pastFilesMax) });
    this.#reportIn(reportEveryMs);
  }

  stop(): void {
    this.#next?.cancel();
    this.#next = undefined;
  }

  #reportIn(delayMs: number): void {
    this.stop();
    this.#next = { delayMs, cancel: this.#options.clock.timer(delayMs, () => this.start()) };
  }
}
