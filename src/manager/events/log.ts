/**
 * The event log of one manager. Every manager derives the same events from the entries that it
 * applies. A commit is only queued: its events are made and written later, many at a time. A
 * failing disk loses events, which a `gap` event reports, and never stops the manager.
 */
import type { Cancel, Clock } from '../../lib/clock.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { SerialQueue } from '../../lib/serial-queue.ts';
import type { ClusterEvent, EventQuery, EventSource } from '../../model/messages/event.ts';
import type { CommitEvent, Store } from '../store/port.ts';
import { eventsOf } from './attributes.ts';
import { type EventBatch, retainedBytesMax, type SegmentFiles, Segments } from './segments.ts';

export interface EventLogOptions {
  readonly store: Pick<Store, 'view' | 'subscribe'>;
  readonly files: SegmentFiles;
  readonly clock: Clock;
  readonly log: Log;
}

/** A batch is written after this time, or with this many changes. */
const batchMs = 1_000;
const batchChangesMax = 500;
/** The most batches that wait for the disk. */
const waitingMax = 200;
const gapReasons = {
  snapshot: 'this manager caught up from a snapshot; another manager may have them',
  disk: 'this manager could not write to its disk; another manager may have them',
  size: `a manager keeps only the newest ${retainedBytesMax / 2 ** 20} MiB`,
};

export class EventLog implements EventSource {
  readonly #options: EventLogOptions;
  readonly #segments: Segments;
  readonly #writes = new SerialQueue();
  readonly #listeners = new Set<(event: ClusterEvent) => void>();
  readonly #unsubscribe: () => void;
  /**
   * The index of the last Raft entry seen. A restart applies earlier entries again, and those are
   * skipped.
   */
  #index = 0;
  /** Commits that have not become events yet. */
  #commits: CommitEvent[] = [];
  #batch: ClusterEvent[] = [];
  #batchChanges = 0;
  /** Set while a batch is open. */
  #cancelFlush: Cancel | undefined;
  #hasLost = false;

  constructor(options: EventLogOptions) {
    this.#options = options;
    this.#segments = new Segments(options.files, options.clock);
    this.#unsubscribe = options.store.subscribe((commit) => this.#record(commit));
  }

  /** Finds the events of earlier runs. Call it before the store applies anything. */
  async open(): Promise<void> {
    try {
      this.#index = await this.#segments.open();
    } catch (error) {
      this.#lose(messageOf(error));
    }
  }

  close(): Promise<void> {
    this.#unsubscribe();
    this.#flush();
    return this.#writes.idle();
  }

  get listenerCount(): number {
    return this.#listeners.size;
  }

  listen(handle: (event: ClusterEvent) => void): () => void {
    this.#derive();
    this.#listeners.add(handle);
    return () => void this.#listeners.delete(handle);
  }

  read(query: EventQuery): AsyncIterable<readonly ClusterEvent[]> {
    this.#flush();
    return this.#readUpTo(query, this.#index);
  }

  async *#readUpTo(query: EventQuery, index: number): AsyncGenerator<readonly ClusterEvent[]> {
    await this.#writes.idle();
    const at = this.#segments.findGap(query);
    const gaps = at === undefined ? [] : [[{ ...this.#gap(gapReasons.size), at }]];
    if (!query.newestFirst) yield* gaps;
    yield* this.#segments.read(query, index);
    if (query.newestFirst) yield* gaps;
  }

  #record(commit: CommitEvent): void {
    if (commit.version <= this.#index) return;
    const { clock } = this.#options;
    this.#index = commit.version;
    if (this.#commits.push(commit) === 1 && this.#listeners.size > 0) clock.defer(() => this.#derive());
    this.#cancelFlush ??= clock.timer(batchMs, () => this.#flush());
    this.#batchChanges += commit.events.length || 1;
    if (this.#batchChanges >= batchChangesMax) this.#flush();
  }

  #derive(): void {
    const { store, clock } = this.#options;
    for (const commit of this.#commits.splice(0)) {
      const { at } = commit;
      const events = at === undefined ? [this.#gap(gapReasons.snapshot)] : eventsOf(commit, store.view, at);
      for (const event of events) this.#batch.push(event);
      if (this.#listeners.size === 0) continue;
      // Listeners follow the state, so they need events for what a snapshot has changed. Those
      // events are not stored, because their times and authors are unknown.
      const live = at === undefined ? events.concat(eventsOf(commit, store.view, clock.now())) : events;
      for (const event of live) for (const handle of this.#listeners) handle(event);
    }
  }

  #flush(): void {
    if (this.#cancelFlush === undefined) return;
    this.#cancelFlush();
    this.#cancelFlush = undefined;
    this.#derive();
    const batch = { index: this.#index, events: this.#batch.splice(0) };
    this.#batchChanges = 0;
    if (this.#writes.size >= waitingMax) this.#lose('the disk is too slow');
    else void this.#writes.run(() => this.#write(batch));
  }

  async #write({ index, events }: EventBatch): Promise<void> {
    const gaps = this.#hasLost ? [this.#gap(gapReasons.disk)] : [];
    try {
      await this.#segments.append({ index, events: [...gaps, ...events] });
      if (gaps.length > 0) this.#hasLost = false;
    } catch (error) {
      this.#lose(messageOf(error));
    }
  }

  #lose(reason: string): void {
    if (!this.#hasLost) this.#options.log.warn('cannot keep events', { reason });
    this.#hasLost = true;
  }

  #gap(reason: string): ClusterEvent {
    const { store, clock } = this.#options;
    const attributes = { message: `earlier events are missing: ${reason}` };
    return { type: 'cluster', action: 'gap', id: store.view.cluster()?.id ?? '', at: clock.now(), attributes };
  }
}
