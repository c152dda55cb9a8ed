/**
 * Sends snapshots to peers. Every transfer ends in bounded time, and its outcome is reported to the
 * core.
 */
import type { RaftCore } from '../core/raft.ts';
import type { InstallSnapshot, NodeId } from '../core/types.ts';
import { storageFault } from './errors.ts';
import type { LoopHost } from './host.ts';
import type { Metrics } from './metrics.ts';
import type { Settings } from './options.ts';
import { observed, orAborted, SnapshotRefused, watch, whyOf } from './streams.ts';

interface SenderHost extends Omit<LoopHost, 'wake'> {
  readonly metrics: Metrics;
  /** Called when a transfer has ended. */
  sent(): void;
}

interface Sending {
  readonly index: number;
  readonly abort: AbortController;
}

export class SnapshotSender {
  readonly #settings: Settings<unknown>;
  readonly #core: RaftCore;
  readonly #host: SenderHost;
  readonly #sending = new Map<NodeId, Sending>();

  constructor(settings: Settings<unknown>, core: RaftCore, host: SenderHost) {
    this.#settings = settings;
    this.#core = core;
    this.#host = host;
  }

  get size(): number {
    return this.#sending.size;
  }

  isSendingTo(id: NodeId): boolean {
    return this.#sending.has(id);
  }

  send(message: InstallSnapshot): void {
    const { to, snapshot } = message;
    this.#sending.get(to)?.abort.abort(new SnapshotRefused('a newer transfer began'));
    const stream: Sending = { index: snapshot.index, abort: new AbortController() };
    this.#sending.set(to, stream);
    this.#host.metrics.messagesOut.snapshot += 1;
    this.#stream(message, stream.abort).then(
      () => this.#sent(to, stream),
      (error: unknown) => this.#sent(to, stream, error),
    );
  }

  /** Aborts all transfers, by default because leadership was lost. */
  stop(reason = 'no longer the leader'): void {
    for (const { abort } of this.#sending.values()) abort.abort(new SnapshotRefused(reason));
    this.#sending.clear();
  }

  #sent(to: NodeId, stream: Sending, error?: unknown): void {
    if (this.#sending.get(to) !== stream) return;
    this.#sending.delete(to);
    const { metrics, run, trace, isStopped, sent } = this.#host;
    const { index } = stream;
    const ok = error === undefined;
    if (ok) metrics.snapshotsSent += 1;
    else metrics.snapshotSendsFailed += 1;
    trace(ok ? 'snapshot-sent' : 'snapshot-not-sent', { to, index, ...(!ok && { why: whyOf(error) }) });
    run(() => {
      if (isStopped()) return;
      this.#core.snapshotReport(to, ok);
      sent();
    });
  }

  async #stream(message: InstallSnapshot, abort: AbortController): Promise<void> {
    const { snapshots, transport } = this.#settings;
    const watchdog = watch(this.#settings, abort);
    const { signal } = abort;
    const { metrics } = this.#host;
    const brokenDisk = (error: unknown): never => {
      // A leader that cannot read its snapshot stops, to make room for a leader that can.
      if (!signal.aborted) this.#host.fail(storageFault(error));
      throw error;
    };
    const work = async () => {
      const { chunks } = await snapshots.open(message.snapshot.id).catch(brokenDisk);
      const noticed = (bytes: number) => {
        watchdog.alive();
        metrics.snapshotBytesSent += bytes;
      };
      await transport.sendSnapshot(message, observed(chunks, { noticed, broken: brokenDisk }), signal);
    };
    try {
      // A disk or transport that hangs is reported like any other failure.
      await orAborted(work(), signal);
    } finally {
      watchdog.stop();
    }
  }
}
