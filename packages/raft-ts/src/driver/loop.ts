/**
 * Drives the core. Except for ticks, everything that happens to the core happens in a turn. A turn
 * takes what the disk has finished, what peers have sent and what callers have proposed. Then it
 * does what the core gives out: messages leave in one batch per peer, the log batch goes to the
 * disk while they travel, and committed entries are applied last.
 *
 * Messages that depend on the disk leave only after the disk is done. Entries are applied once, in
 * order, after they are durable here. A failed disk write is never repeated.
 */
import type { AppendTask, Message, NodeId, Ready } from '../core/types.ts';
import { faultOf, NodeClosed } from './errors.ts';
import type { Settings } from './options.ts';
import type { Parts } from './parts.ts';
import { partsOf, stopParts } from './parts.ts';
import type { RecoveredNode } from './recover.ts';
import { Ticker } from './ticker.ts';
import { inMicrotask, Turns } from './turns.ts';

/** After this many apply tasks the next turn continues: a long replay must not delay heartbeats. */
const appliesPerTurn = 8;

export class CoreLoop<R> {
  readonly parts: Parts<R>;
  readonly #settings: Settings<R>;
  readonly #turns: Turns;
  readonly #ticker: Ticker;
  readonly #unreachable = new Set<NodeId>();
  #events: (() => void)[] = [];
  #stopped = false;

  constructor(settings: Settings<R>, recovered: RecoveredNode) {
    const isLeader = () => this.parts.observers.state.role === 'leader';
    this.#settings = settings;
    this.#turns = new Turns(settings.runtime, () => this.#turn());
    this.#ticker = new Ticker({ ...settings, isLeader, onTicks: (ticks, skipped) => this.#tick(ticks, skipped) });
    this.parts = partsOf(settings, recovered, {
      run: (event) => this.run(event),
      wake: () => this.#turns.soon(),
      isStopped: () => this.#stopped,
      trace: (kind, detail) => this.#trace(kind, detail),
      fail: (error) => this.#fail(error),
    });
  }

  start(): void {
    const { transport, peers } = this.#settings;
    const { observers, applier, log, contacts, receiver } = this.parts;
    transport.onMessages((messages) => this.#receive(messages));
    transport.onUnreachable((id) => {
      this.#unreachable.add(id);
      this.#turns.later();
    });
    transport.onSnapshot((message, chunks) => {
      contacts.heardFrom(message.from);
      return receiver.receive(message, chunks);
    });
    transport.setPeers(peers);
    this.#trace('opened', { ...observers.state, applied: applier.applied.index, lastIndex: log.lastIndex() });
    this.#ticker.start();
    this.#turns.later();
  }

  get isStopped(): boolean {
    return this.#stopped;
  }

  /** Runs `event` in the next turn; at once when the node has stopped. */
  run(event: () => void): void {
    if (this.#stopped) return event();
    this.#events.push(event);
    this.#turns.later();
  }

  /** Schedules a turn for a new request. The first request does not wait for a batch to form. */
  wake(isFirst: boolean): void {
    if (isFirst && this.parts.applier.proposals.size === 0) this.#turns.soon();
    else this.#turns.later();
  }

  /** Stops the node, and closes the transport and the log. */
  async close(): Promise<void> {
    const { outbox, writes, sender, receiver, compaction, applier } = this.parts;
    if (!this.#stopped) {
      outbox.flushAll();
      writes.begin();
    }
    this.#stop(new NodeClosed());
    sender.stop('node is closed');
    await receiver.close();
    await compaction.close();
    await applier.close();
    await this.#settings.transport.close();
    await this.#settings.log.close();
  }

  #turn(): void {
    this.#guarded(() => {
      const { metrics, inbox, core, queue, reads, applier } = this.parts;
      metrics.turns += 1;
      this.#takeEvents();
      for (const message of inbox.take()) core.step(message);
      queue.take();
      reads.ask();
      this.#emptyCore();
      const isWriting = this.#sendAndWrite();
      if (!applier.runnable) this.#finishTurn();
      // Applying waits for a microtask, because the store begins its write in one, and the disk
      // should not wait for the state machine.
      else if (isWriting) inMicrotask(this.#applyLater);
      else this.#apply();
    });
  }

  readonly #applyLater = (): void => this.#guarded(() => this.#apply());

  #apply(): void {
    const { runtime, bounds } = this.#settings;
    const { applier } = this.parts;
    const beganMs = runtime.now();
    for (let round = 0, nowMs = beganMs; round < appliesPerTurn && nowMs - beganMs <= bounds.maxApplyMs; round++) {
      if (!applier.next(nowMs)) break;
      this.#emptyCore();
      nowMs = runtime.now();
    }
    this.#sendAndWrite();
    if (applier.runnable) this.#turns.later();
    this.#finishTurn();
  }

  /**
   * Sends the messages, and then begins the disk writes. The messages leave first, because peers
   * need longer than our own disk. Returns whether a write has begun.
   */
  #sendAndWrite(): boolean {
    const { outbox, writes } = this.parts;
    outbox.flush();
    if (!writes.hasUnbegun || this.#stopped) return false;
    writes.begin();
    return true;
  }

  #finishTurn(): void {
    const { reads, applier, compaction, catchUps } = this.parts;
    reads.release(applier.applied.index);
    if (reads.waitingToAsk) this.#turns.later();
    compaction.snapshotIfDue();
    catchUps.check(this.#settings.runtime.now());
  }

  #takeEvents(): void {
    // Events are taken one by one, so that when an event breaks the node, `#stop` runs those that
    // are left.
    for (let event = this.#events.shift(); event !== undefined; event = this.#events.shift()) event();
    for (const id of this.#unreachable) this.parts.core.peerUnreachable(id);
    this.#unreachable.clear();
    this.#reportWrites();
  }

  #receive(messages: readonly Message[]): void {
    if (this.#stopped) return;
    const { inbox, contacts, writes, applier } = this.parts;
    for (const { from } of messages) contacts.heardFrom(from);
    inbox.push(messages);
    if (messages[0]?.type === 'heartbeat') this.#ticker.heardHeartbeat();
    // Larger batches pay off when the disk is busy or many callers wait.
    if (writes.size === 0 || applier.proposals.size <= 1) this.#turns.soon();
    else this.#turns.later();
  }

  #tick(ticks: number, skipped: number): void {
    this.#guarded(() => {
      const { core, metrics, applier, reads, compaction, observers, transfer } = this.parts;
      const nowMs = this.#settings.runtime.now();
      metrics.ticks += ticks;
      metrics.ticksSkipped += skipped;
      for (let i = 0; i < ticks; i++) core.tick();
      applier.expire(nowMs);
      reads.tick(ticks, nowMs, observers.state.leader);
      compaction.tick(nowMs);
      transfer.expire(nowMs);
      this.#turns.soon();
    });
  }

  #emptyCore(): void {
    const { core } = this.parts;
    while (core.hasReady()) this.#handle(core.takeReady());
  }

  #handle(ready: Ready): void {
    const { applier, reads } = this.parts;
    if (ready.state !== undefined) this.#changeState(ready.state);
    for (const message of ready.send) this.#post(message);
    if (ready.append !== undefined) this.#write(ready.append);
    if (ready.apply !== undefined) applier.push(ready.apply);
    for (const { token, index } of ready.reads) reads.answered(token, index);
    for (const token of ready.readsFailed) reads.failed(token);
  }

  #changeState({ role, term, leader, transferee }: NonNullable<Ready['state']>): void {
    const { observers, transfer, sender, compaction, metrics } = this.parts;
    const old = observers.state;
    transfer.saw(leader, transferee);
    if (old.role === role && old.term === term && old.leader === leader) return;
    if (role !== 'leader' && old.role === 'leader') {
      sender.stop();
      compaction.forgetPeers();
    }
    metrics.countChange(old, { role, term, leader });
    observers.changed({ role, term, leader });
  }

  #post(message: Message): void {
    const { outbox, compaction, sender } = this.parts;
    if (message.type !== 'snapshot') return outbox.post(message);
    compaction.sending(message.to, message.snapshot.index);
    sender.send(message);
  }

  #write(task: AppendTask): void {
    const { compaction, writes } = this.parts;
    if (task.snapshot !== undefined) compaction.installing(task.snapshot);
    writes.add(task);
    this.#reportWrites();
  }

  #reportWrites(): void {
    const { writes, log, core, applier } = this.parts;
    for (let task = writes.next(); task !== undefined && !this.#stopped; task = writes.next()) {
      if (task.snapshot !== undefined) log.install(task.snapshot);
      log.append(task.entries);
      core.appended(task);
      for (const message of task.onDurable) this.#post(message);
      if (task.snapshot !== undefined) applier.restore(task.snapshot);
    }
  }

  #guarded(work: () => void): void {
    if (this.#stopped) return;
    try {
      work();
    } catch (error) {
      this.#fail(error);
    }
  }

  #trace(kind: string, detail: Readonly<Record<string, unknown>>): void {
    const { id, trace } = this.#settings;
    trace?.({ node: id, term: this.parts.observers.state.term, kind, detail });
  }

  #fail(error: unknown): void {
    if (this.#stopped) return;
    const fault = faultOf(error);
    this.#trace('fault', { why: fault.message });
    this.parts.observers.failed(fault, () => this.#stop(fault));
  }

  #stop(reason: Error): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.#ticker.stop();
    stopParts(this.parts, reason);
    const events = this.#events;
    this.#events = [];
    for (const event of events) event();
  }
}
