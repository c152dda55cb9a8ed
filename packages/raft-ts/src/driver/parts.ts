/** The parts of a node, and how they are connected. The loop (loop.ts) drives them. */
import { RaftCore } from '../core/raft.ts';
import { Applier } from './applier.ts';
import { CatchUps } from './catchups.ts';
import { Compaction } from './compaction.ts';
import { Contacts } from './contacts.ts';
import { NodeClosed } from './errors.ts';
import type { LoopHost } from './host.ts';
import { Inbox } from './inbox.ts';
import type { MemoryLog } from './memory-log.ts';
import type { NodeMetrics } from './metrics.ts';
import { Metrics } from './metrics.ts';
import { Observers } from './observers.ts';
import type { Settings } from './options.ts';
import { coreConfigOf } from './options.ts';
import { Outbox } from './outbox.ts';
import { ProposalQueue } from './proposal-queue.ts';
import { ReadBarriers } from './reads.ts';
import type { RecoveredNode } from './recover.ts';
import { SnapshotReceiver } from './snapshot-receiver.ts';
import { SnapshotSender } from './snapshot-sender.ts';
import { Transfer } from './transfer.ts';
import { Writes } from './writes.ts';

export interface Parts<R> {
  readonly core: RaftCore;
  readonly log: MemoryLog;
  readonly metrics: Metrics;
  readonly observers: Observers;
  readonly contacts: Contacts;
  readonly inbox: Inbox;
  readonly outbox: Outbox;
  readonly writes: Writes;
  readonly applier: Applier<R>;
  readonly queue: ProposalQueue<R>;
  readonly reads: ReadBarriers;
  readonly sender: SnapshotSender;
  readonly receiver: SnapshotReceiver;
  readonly compaction: Compaction<R>;
  readonly catchUps: CatchUps;
  readonly transfer: Transfer;
}

export function partsOf<R>(settings: Settings<R>, recovered: RecoveredNode, host: LoopHost): Parts<R> {
  const { log, from, applied, snapshotSize } = recovered;
  const core = new RaftCore(coreConfigOf(settings), log, from);
  const metrics = new Metrics();
  const outbox = new Outbox(settings, metrics);
  const applier = new Applier(settings, core, {
    ...host,
    metrics,
    applied,
    snapshotSize,
    conf: from.conf,
    beforeConfig: () => outbox.flushAll(),
    isSuperseded: (snapshot): boolean => compaction.isSuperseded(snapshot),
  });
  const sent = () => void compaction.prune().catch(host.fail);
  const sender = new SnapshotSender(settings, core, { ...host, metrics, sent });
  const compaction = new Compaction(settings, { ...host, core, log, applier, metrics, sender, snapshotSize });
  return {
    core,
    log,
    metrics,
    observers: new Observers({ role: 'follower', term: from.hardState.term, leader: 0 }),
    contacts: new Contacts(settings),
    inbox: new Inbox(settings, metrics),
    outbox,
    writes: new Writes(settings.log, metrics, host),
    applier,
    queue: new ProposalQueue(settings, { core, pending: applier.proposals, metrics }),
    reads: new ReadBarriers(settings, core, metrics),
    sender,
    receiver: new SnapshotReceiver(settings, core, { ...host, metrics }),
    compaction,
    catchUps: new CatchUps(core),
    transfer: new Transfer(settings.id),
  };
}

/**
 * Rejects all callers that wait, and empties the queues. If the node is being closed, a snapshot
 * that it still sends is ended later, when the loop closes.
 */
export function stopParts<R>(parts: Parts<R>, reason: Error): void {
  const { outbox, inbox, queue, applier, catchUps, compaction, reads, transfer, sender } = parts;
  const closed = reason instanceof NodeClosed ? reason : new NodeClosed({ cause: reason });
  outbox.clear();
  inbox.take();
  applier.failAll(reason);
  for (const part of [queue, catchUps, compaction, reads, transfer]) part.failAll(closed);
  if (reason !== closed) sender.stop();
}

export function metricsOf<R>(parts: Parts<R>): NodeMetrics {
  const { core, queue, applier, reads, inbox, writes, sender, log, metrics } = parts;
  const { commit, lastIndex, progress } = core.status();
  return {
    counters: metrics.counters(),
    gauges: {
      queuedProposals: queue.size,
      pendingProposals: applier.proposals.size,
      waitingReads: reads.size,
      inboxMessages: inbox.size,
      writesInFlight: writes.size,
      applyTasks: applier.tasks,
      snapshotsSending: sender.size,
      logEntriesInMemory: log.length,
      logBytesInMemory: log.bytes,
      commitIndex: commit,
      appliedIndex: applier.applied.index,
      lastIndex,
      largestLag: Math.max(0, ...progress.map(({ match }) => lastIndex - match)),
    },
    commitLatency: metrics.latency(),
  };
}
