/**
 * Stores snapshots from leaders. An interrupted transfer resumes after the bytes already stored.
 */
import type { RaftCore } from '../core/raft.ts';
import type { Index, InstallSnapshot, SnapshotMeta, Term } from '../core/types.ts';
import type { IncomingSnapshot, SnapshotSink } from '../ports.ts';
import { SnapshotMismatch } from '../wal/errors.ts';
import { storageFault } from './errors.ts';
import type { LoopHost } from './host.ts';
import type { Metrics } from './metrics.ts';
import type { Settings } from './options.ts';
import type { Watchdog } from './streams.ts';
import { abortable, SnapshotRefused, watch, whyOf } from './streams.ts';

interface ReceiverHost extends Omit<LoopHost, 'wake'> {
  readonly metrics: Metrics;
}

interface Receiving {
  readonly term: Term;
  readonly index: Index;
  readonly abort: AbortController;
  /** Settles when the transfer no longer uses the disk. Never rejects. */
  readonly over: Promise<unknown>;
}

export class SnapshotReceiver {
  readonly #settings: Settings<unknown>;
  readonly #core: RaftCore;
  readonly #host: ReceiverHost;
  #receiving: Receiving | undefined;
  /** The id of a partial snapshot that turned out not to be a prefix of the leader's. */
  #mismatched: string | undefined;
  #closed = false;

  constructor(settings: Settings<unknown>, core: RaftCore, host: ReceiverHost) {
    this.#settings = settings;
    this.#core = core;
    this.#host = host;
  }

  /** Stores the snapshot, then steps its message. A later leader's snapshot replaces this one. */
  async receive(message: InstallSnapshot, chunks: IncomingSnapshot): Promise<void> {
    this.#check(message);
    if (this.#isStale(message)) return this.#deliver(message);
    const { term, snapshot } = message;
    const current = this.#receiving;
    if (current !== undefined && (term < current.term || (term === current.term && snapshot.index < current.index))) {
      throw new SnapshotRefused('Cannot receive snapshot: a newer one is being received');
    }
    current?.abort.abort(new SnapshotRefused('Cannot receive snapshot: a newer one began'));
    const abort = new AbortController();
    const work = this.#receiveAfter(current?.over, message, { chunks, abort });
    const stream: Receiving = { term, index: snapshot.index, abort, over: work.catch(() => {}) };
    this.#receiving = stream;
    try {
      await work;
    } finally {
      if (this.#receiving === stream) this.#receiving = undefined;
    }
  }

  #check(message: InstallSnapshot): void {
    const { id } = this.#settings;
    if (message.to !== id || message.from === id) throw new SnapshotRefused('Cannot receive snapshot: wrong address');
    if (this.#closed) throw new SnapshotRefused('Cannot receive snapshot: node is closed');
    this.#host.metrics.messagesIn.snapshot += 1;
    if (this.#core.refuses(message)) throw new SnapshotRefused('Cannot receive snapshot: no correct leader sends it');
  }

  /** Whether the snapshot is no longer needed, or its sender is no longer the leader. */
  #isStale(message: InstallSnapshot): boolean {
    const { term, commit } = this.#core.status();
    return message.term < term || message.snapshot.index <= commit;
  }

  async #receiveAfter(
    earlier: Promise<unknown> | undefined,
    message: InstallSnapshot,
    stream: { readonly chunks: IncomingSnapshot; readonly abort: AbortController },
  ): Promise<void> {
    const { metrics, trace } = this.#host;
    const { index } = message.snapshot;
    const watchdog = watch(this.#settings, stream.abort);
    try {
      // The earlier transfer must end first, because both may write to the same partial file.
      await earlier;
      const stored = await this.#store(message, stream.chunks, { signal: stream.abort.signal, watchdog });
      metrics.snapshotsReceived += 1;
      trace('snapshot-received', { from: message.from, index });
      await this.#deliver({ ...message, snapshot: stored });
    } catch (error) {
      metrics.snapshotReceivesFailed += 1;
      trace('snapshot-not-received', { from: message.from, index, why: whyOf(error) });
      throw error;
    } finally {
      watchdog.stop();
    }
  }

  async #store(
    message: InstallSnapshot,
    chunks: IncomingSnapshot,
    stream: { readonly signal: AbortSignal; readonly watchdog: Watchdog },
  ): Promise<SnapshotMeta> {
    const { id } = message.snapshot;
    const resume = chunks.resumeAt !== undefined && this.#mismatched !== id;
    this.#mismatched = undefined;
    const { snapshots } = this.#settings;
    const sink = await this.#disk(snapshots.receive(message.snapshot, { resume }));
    try {
      if (resume) this.#resume(chunks, sink);
      await this.#fill(sink, chunks, stream);
      stream.signal.throwIfAborted();
      if (this.#closed) throw new SnapshotRefused('Cannot receive snapshot: node is closed');
      return await this.#disk(sink.commit());
    } catch (error) {
      if (error instanceof SnapshotMismatch) this.#mismatched = id;
      // A failure of the abort is ignored, because the first error counts.
      await sink.abort().catch(() => {});
      throw error;
    }
  }

  #resume(chunks: IncomingSnapshot, sink: SnapshotSink): void {
    const { offset = 0, checksum } = sink;
    this.#host.metrics.snapshotBytesResumed += offset;
    chunks.resumeAt?.(offset, checksum);
  }

  async #fill(
    sink: SnapshotSink,
    chunks: IncomingSnapshot,
    { signal, watchdog }: { readonly signal: AbortSignal; readonly watchdog: Watchdog },
  ): Promise<void> {
    const { maxSnapshotBytes } = this.#settings.bounds;
    let bytes = sink.offset ?? 0;
    for await (const chunk of abortable(chunks, signal)) {
      watchdog.alive();
      bytes += chunk.length;
      this.#host.metrics.snapshotBytesReceived += chunk.length;
      if (bytes > maxSnapshotBytes) throw new SnapshotRefused('Cannot receive snapshot: it is too large');
      await this.#disk(sink.write(chunk));
    }
  }

  /**
   * Awaits disk work, and stops the node if the disk fails. Wrong bytes do not stop it, because
   * they are the sender's or the network's fault.
   */
  async #disk<T>(work: Promise<T>): Promise<T> {
    try {
      return await work;
    } catch (error) {
      if (!this.#closed && !(error instanceof SnapshotMismatch)) this.#host.fail(storageFault(error));
      throw error;
    }
  }

  #deliver(message: InstallSnapshot): Promise<void> {
    return new Promise((resolve) => {
      this.#host.run(() => {
        if (!this.#host.isStopped()) this.#core.step(message);
        resolve();
      });
    });
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#receiving?.abort.abort(new SnapshotRefused('node is closed'));
    await this.#receiving?.over;
  }
}
