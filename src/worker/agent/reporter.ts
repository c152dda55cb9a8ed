import type { Cancel, Clock } from '../../lib/clock.ts';
import { Loop } from '../../lib/loop.ts';
import { Signal } from '../../lib/signal.ts';
import { reportsPerMessageMax, type TaskReport } from '../../model/messages/assignment.ts';
import type { TaskStatus } from '../../model/objects.ts';
import { TaskState } from '../../model/task-state.ts';

interface Entry {
  readonly status: TaskStatus;
  sent: boolean;
  /** Whether `status` is newer than the one that was sent. */
  changed: boolean;
  /** The timer for which the report waits. Undefined: it does not wait. */
  delay: Delay | undefined;
  /** The tasks that began to start with this one, and are still starting. */
  readonly cohort: Set<string>;
}

/**
 * How long a report may wait, since each one is an entry of the Raft log. A transient state is
 * usually superseded by then. A running task waits only for others of its cohort, and gets no
 * traffic yet.
 */
const delaysMs = { transient: 2_000, running: 500 } as const;
type Delay = keyof typeof delaysMs;

/**
 * The newest status of each task, until the managers have stored it. A transient state is reported
 * only when the task stays in it, and tasks that start together are reported as running together.
 * Each task has one report in flight at a time; the acknowledgement releases the next. A new
 * session gets everything again.
 */
export class Reporter {
  readonly #entries = new Map<string, Entry>();
  /** The cohort of each task that is starting. It outlasts the task's acknowledged reports. */
  readonly #cohorts = new Map<string, Set<string>>();
  #newest = { cohort: new Set<string>(), untilMs: Number.NEGATIVE_INFINITY };
  readonly #clock: Clock;
  readonly #loop: Loop;
  readonly #releases = new Map<Delay, Cancel>();
  /** Fires after an acknowledgement, and when a session starts or ends. */
  readonly #progress = new Signal();
  #send: ((reports: readonly TaskReport[]) => void) | undefined;

  constructor(clock: Clock, onError: (error: unknown) => void) {
    this.#clock = clock;
    this.#loop = new Loop(clock, () => this.#flush(), onError);
  }

  get size(): number {
    return this.#entries.size;
  }

  /** Whether a status of the task waits for its acknowledgement. */
  has(taskId: string): boolean {
    return this.#entries.has(taskId);
  }

  /** Resolves when the managers have stored every status, or there is no session. */
  async delivered(): Promise<void> {
    while (this.#entries.size > 0 && this.#send !== undefined) await this.#progress.next();
  }

  put(taskId: string, status: TaskStatus): void {
    const entry = this.#entries.get(taskId);
    const cohort = this.#cohorts.get(taskId) ?? entry?.cohort ?? this.#openCohort();
    if (isTransient(status)) this.#cohorts.set(taskId, cohort.add(taskId));
    else this.#leaveCohort(taskId);
    const delay = cohort.size > 0 ? delayOf(status) : undefined;
    const sent = entry?.sent ?? false;
    this.#entries.set(taskId, { status, sent, changed: sent, delay, cohort });
    if (delay === undefined) this.#loop.trigger();
    else this.#releaseLater(delay);
  }

  forget(taskId: string): void {
    this.#entries.delete(taskId);
    this.#leaveCohort(taskId);
  }

  acknowledged(reports: readonly { readonly taskId: string; readonly state: number }[]): void {
    for (const { taskId, state } of reports) {
      const entry = this.#entries.get(taskId);
      if (entry === undefined || !entry.sent) continue;
      if (!entry.changed && entry.status.state <= state) {
        this.#entries.delete(taskId);
      } else {
        entry.sent = false;
        entry.changed = false;
      }
    }
    this.#loop.trigger();
    this.#progress.notify();
  }

  /** Starts a session, or ends it if `send` is undefined. Unacknowledged reports will be resent. */
  session(send: ((reports: readonly TaskReport[]) => void) | undefined): void {
    this.#send = send;
    for (const entry of this.#entries.values()) {
      entry.sent = false;
      entry.changed = false;
    }
    if (send !== undefined) this.#loop.trigger();
    this.#progress.notify();
  }

  stop(): Promise<void> {
    this.#send = undefined;
    for (const cancel of this.#releases.values()) cancel();
    this.#releases.clear();
    return this.#loop.stop();
  }

  /** Returns the cohort of the tasks that have begun in the last half second. */
  #openCohort(): Set<string> {
    const nowMs = this.#clock.monotonic();
    if (nowMs >= this.#newest.untilMs) this.#newest = { cohort: new Set(), untilMs: nowMs + delaysMs.running };
    return this.#newest.cohort;
  }

  #leaveCohort(taskId: string): void {
    this.#cohorts.get(taskId)?.delete(taskId);
    this.#cohorts.delete(taskId);
  }

  /**
   * Starts the timer of a delay, unless it runs. All tasks share these timers, so later tasks wait
   * less.
   */
  #releaseLater(delay: Delay): void {
    if (this.#releases.has(delay)) return;
    const release = () => {
      this.#releases.delete(delay);
      for (const entry of this.#entries.values()) if (entry.delay === delay) entry.delay = undefined;
      this.#loop.trigger();
    };
    this.#releases.set(delay, this.#clock.timer(delaysMs[delay], release));
  }

  #flush(): void {
    const send = this.#send;
    if (send === undefined) return;
    const reports: TaskReport[] = [];
    for (const [taskId, entry] of this.#entries) {
      if (entry.sent || (entry.delay !== undefined && entry.cohort.size > 0)) continue;
      entry.sent = true;
      const report = { taskId, status: entry.status };
      // A report with an output is sent alone, because many outputs together would exceed the size
      // limit of a message.
      if (entry.status.output === undefined) reports.push(report);
      else send([report]);
    }
    for (let at = 0; at < reports.length; at += reportsPerMessageMax)
      send(reports.slice(at, at + reportsPerMessageMax));
  }
}

/**
 * Whether the task soon leaves its state by itself. In `ready` it does not, because it waits for
 * its predecessor to end.
 */
function isTransient({ state, err }: TaskStatus): boolean {
  return !err && state < TaskState.running && state !== TaskState.ready;
}

function delayOf(status: TaskStatus): Delay | undefined {
  if (status.halted === true || status.unhealthy === true) return undefined;
  if (status.state === TaskState.running) return 'running';
  return isTransient(status) ? 'transient' : undefined;
}
