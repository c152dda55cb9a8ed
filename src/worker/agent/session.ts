/**
 * Keeps a session with the leader. It finds the leader, registers, sends heartbeats, notices a dead
 * connection, and retries with growing delays. It passes the managers' messages on to the agent.
 */

import { Backoff } from '../../lib/backoff.ts';
import { type Cancel, type Clock, sleep } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { fraction, type Random } from '../../lib/random.ts';
import type { Duplex } from '../../lib/stream.ts';
import { readableKinds } from '../../model/kinds.ts';
import type { AgentMessage, ManagerMessage, ManagerPeer } from '../../model/messages/assignment.ts';
import type { TunnelReport } from '../../model/networks/data-path.ts';
import type { NodeCertificate, NodeDescription } from '../../model/objects.ts';
import type { Dialer, Peer } from '../../rpc/port.ts';

export interface SessionOptions {
  readonly dialer: Dialer;
  /** The address at which others reach this node. */
  readonly addr: string;
  readonly describe: () => Promise<NodeDescription>;
  /** Returns the certificate that a new session would present. */
  readonly certificate: () => NodeCertificate | undefined;
  readonly tunnel?: () => TunnelReport | undefined;
  readonly managers: readonly ManagerPeer[];
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /**
   * The last recovery of the cluster that this node knows, ms since the epoch; 0: none. The agent
   * refuses sessions with managers that are unaware of it.
   */
  readonly recoveredAt: number;
  /** Called when the managers know of a later recovery. */
  readonly recovered: (recoveredAt: number) => void;
  /** Called when the managers have accepted the session. */
  readonly opened: () => void;
  readonly closed: () => void;
  readonly received: (message: ManagerMessage) => void;
  /** Called when a manager reports that this node was removed. No session follows. */
  readonly removed: () => void;
}

const retryMs = { firstMs: 100, maxMs: 2_000 };
/** Timeout from the first byte to `welcome`. */
const welcomeLimitMs = 3_000;
/** Redirects followed in a row without a pause. */
const redirectsMax = 3;
/** After a start, the managers have this long to elect a leader before the agent warns. */
const electionGraceMs = 5_000;
const missedHeartbeatsMax = 3;
const managersMax = 100;

type Welcome = Extract<ManagerMessage, { kind: 'welcome' }>;
type End = { readonly redirect?: ManagerPeer | null; readonly error?: Error; readonly removed?: true };

export class ManagerSession {
  readonly #options: SessionOptions;
  readonly #stopping = new AbortController();
  #managers: readonly ManagerPeer[];
  /**
   * The number of the last failed attempt, by address. The least recently failed is tried first.
   */
  readonly #failures = new Map<string, number>();
  #tries = 0;
  #dialled = '';
  #logged = '';
  #recoveredAt: number;
  #firstSession: string | undefined;
  #connection: Connection | undefined;
  /** The leader that this node's manager has named, until it has welcomed the agent or failed. */
  #leader: ManagerPeer | undefined;
  /** Ends the pause between two attempts. */
  #pause = new AbortController();
  #done: Promise<void> = Promise.resolve();

  constructor(options: SessionOptions) {
    this.#options = options;
    this.#managers = options.managers;
    this.#recoveredAt = options.recoveredAt;
  }

  get open(): boolean {
    return this.#connection?.welcomed ?? false;
  }

  start(): void {
    this.#done = this.#run();
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
    this.#pause.abort();
    this.#connection?.finish({});
    await this.#done;
  }

  setManagers(peers: readonly ManagerPeer[]): void {
    if (peers.length === 0) return;
    this.#managers = peers.slice(0, managersMax);
    for (const addr of this.#failures.keys())
      if (!this.#managers.some((peer) => peer.addr === addr)) this.#failures.delete(addr);
  }

  /**
   * Lists the managers' addresses for work that any of them can do: the followers in random order,
   * then the leader.
   */
  spread(): readonly string[] {
    const rank = (addr: string) => (addr === this.#dialled ? 1 : fraction(this.#options.random));
    const ranked = this.#managers.map(({ addr }) => ({ addr, rank: rank(addr) }));
    return ranked.sort((one, other) => one.rank - other.rank).map(({ addr }) => addr);
  }

  send(message: AgentMessage): boolean {
    return this.#connection?.send(message) ?? false;
  }

  /** Sends a new description of this node. A session that is not open yet begins with it. */
  async describe(): Promise<void> {
    this.sendDescription(await this.#options.describe());
  }

  sendDescription(host: NodeDescription): void {
    this.send({ kind: 'describe', description: this.#completed(host) });
  }

  #completed(host: NodeDescription): NodeDescription {
    const certificate = this.#options.certificate();
    return {
      reads: readableKinds(),
      ...host,
      ...defined({ certificate }),
    };
  }

  /** Replaces the session, e.g. after a gap or to present a new certificate. */
  restart(reason: string): void {
    this.#connection?.finish({ error: new ClusterError('cancelled', reason) });
  }

  /**
   * Goes to the leader that Raft has named on this node. Heartbeats would take seconds to show that
   * the earlier leader is gone, and meanwhile no command could reach this node.
   */
  followLeader(leader: ManagerPeer | undefined): void {
    const isThere = this.open && leader?.addr === this.#dialled;
    this.#leader = isThere ? undefined : leader;
    if (this.#leader === undefined) return;
    if (this.#leader.addr !== this.#dialled) this.restart('another manager leads');
    this.#pause.abort();
  }

  async #run(): Promise<void> {
    const { clock, random } = this.#options;
    const { signal } = this.#stopping;
    const backoff = new Backoff({ ...retryMs, random });
    let target: ManagerPeer | undefined;
    let redirects = 0;
    const quietUntil = clock.monotonic() + electionGraceMs;
    while (!signal.aborted) {
      this.#pause = new AbortController();
      const manager = this.#leader ?? target ?? this.#pick();
      const { end, welcomed } = await this.#attempt(manager);
      if (signal.aborted) return;
      if (end.removed === true) return this.#options.removed();
      target = undefined;
      if (welcomed) backoff.reset();
      const leader = end.redirect;
      // A new leader sends agents away until it has read the store.
      if (manager === this.#leader && (welcomed || leader !== null)) this.#leader = undefined;
      redirects = welcomed ? 0 : redirects;
      if (leader !== undefined && leader !== null && leader.addr !== manager?.addr && redirects < redirectsMax) {
        redirects += 1;
        target = leader;
        continue;
      }
      redirects = 0;
      if (manager !== undefined) this.#failures.set(manager.addr, ++this.#tries);
      const isFirstElection = !welcomed && leader !== undefined && clock.monotonic() < quietUntil;
      if (!isFirstElection) this.#explain(manager, { end, welcomed });
      await sleep(clock, backoff.nextMs(), this.#pause.signal).catch(() => backoff.reset());
    }
  }

  async #attempt(manager: ManagerPeer | undefined): Promise<{ end: End; welcomed: boolean }> {
    if (manager === undefined)
      return { end: { error: new ClusterError('unavailable', 'no manager is known') }, welcomed: false };
    const { clock, describe, dialer, addr, closed, received } = this.#options;
    let peer: Peer | undefined;
    try {
      const host = await describe();
      const isOutdated = this.#leader !== undefined && this.#leader.addr !== manager.addr;
      if (this.#stopping.signal.aborted || isOutdated) return { end: { redirect: null }, welcomed: false };
      const description = this.#completed(host); // no await from here until the certificate is shown
      this.#dialled = manager.addr;
      peer = dialer.dial(manager.addr);
      const opened = (at: number, session: string) => this.#opened(at, session);
      const stream = peer.openSession();
      const connection = new Connection({ stream, clock, recoveredAt: this.#recoveredAt, opened, received });
      this.#connection = connection;
      const report = this.#options.tunnel?.();
      const tunnel = report && { tunnel: { step: report.step, turn: report.turn } };
      connection.start({
        kind: 'hello',
        description,
        addr,
        ...tunnel,
        ...defined({ firstSession: this.#firstSession }),
      });
      const end = await connection.ended;
      if (connection.welcomed) closed();
      return { end, welcomed: connection.welcomed };
    } catch (error) {
      return { end: { error: error instanceof Error ? error : new Error(String(error)) }, welcomed: false };
    } finally {
      this.#connection = undefined;
      peer?.close();
    }
  }

  #opened(recoveredAt: number, session: string): void {
    this.#firstSession ??= session;
    const { recovered, opened } = this.#options;
    if (recoveredAt > this.#recoveredAt) recovered(recoveredAt);
    this.#recoveredAt = recoveredAt;
    opened();
  }

  /** Logs why there is no session, suppressing repeats of the same reason. */
  #explain(
    manager: ManagerPeer | undefined,
    { end, welcomed }: { readonly end: End; readonly welcomed: boolean },
  ): void {
    const reason = end.error === undefined ? 'closed' : messageOf(end.error);
    if (!welcomed && reason === this.#logged) return;
    this.#logged = welcomed ? '' : reason;
    this.#options.log.warn(welcomed ? 'session with the managers ended' : 'no session with the managers', {
      manager: manager?.addr,
      reason,
    });
  }

  /**
   * Picks at random among managers that have not failed, else the one that failed longest ago: the
   * agents of a cluster must not all try the same manager.
   */
  #pick(): ManagerPeer | undefined {
    const { random } = this.#options;
    const untried = this.#managers.filter((peer) => !this.#failures.has(peer.addr));
    if (untried.length > 0) return untried[Math.floor(fraction(random) * untried.length)];
    const age = (peer: ManagerPeer) => this.#failures.get(peer.addr) ?? 0;
    return this.#managers.reduce<ManagerPeer | undefined>(
      (oldest, peer) => (oldest === undefined || age(peer) < age(oldest) ? peer : oldest),
      undefined,
    );
  }
}

interface ConnectionOptions {
  readonly stream: Duplex<AgentMessage, ManagerMessage>;
  readonly clock: Clock;
  /** See `SessionOptions`. */
  readonly recoveredAt: number;
  readonly opened: (recoveredAt: number, session: string) => void;
  readonly received: (message: ManagerMessage) => void;
}

/** One stream, from hello to its end. */
class Connection {
  readonly #options: ConnectionOptions;
  readonly #end = Promise.withResolvers<End>();
  #welcomed = false;
  #finished = false;
  #heartbeatMs = 1_000;
  /** Heartbeats since the last message of the managers. */
  #unanswered = 0;
  #cancelTimer: Cancel = () => {};

  constructor(options: ConnectionOptions) {
    this.#options = options;
  }

  get ended(): Promise<End> {
    return this.#end.promise;
  }

  get welcomed(): boolean {
    return this.#welcomed;
  }

  start(hello: AgentMessage): void {
    const { stream, clock } = this.#options;
    this.#cancelTimer = clock.timer(welcomeLimitMs, () =>
      this.finish({ error: new ClusterError('deadline', 'no answer from the manager') }),
    );
    stream.onClose((error) =>
      this.finish({ error: error ?? new ClusterError('unavailable', 'the manager closed the session') }),
    );
    stream.onMessage((message) => this.#receive(message));
    this.send(hello);
  }

  send(message: AgentMessage): boolean {
    return !this.#finished && this.#options.stream.send(message);
  }

  finish(end: End): void {
    if (this.#finished) return;
    this.#finished = true;
    this.#cancelTimer();
    this.#options.stream.close();
    this.#end.resolve(end);
  }

  #receive(message: ManagerMessage): void {
    if (this.#finished) return;
    this.#unanswered = 0;
    if (message.kind === 'redirect')
      return this.finish({ redirect: message.leader, error: new ClusterError('unavailable', 'not the leader') });
    // Only this message proves removal. Errors, even refusals, may stem from the network or clock
    // skew.
    if (message.kind === 'removed') return this.finish({ removed: true });
    if (message.kind === 'welcome') return this.#welcome(message);
    if (message.kind === 'beatAck') return this.#newPeriod(message.heartbeatMs);
    if (this.#welcomed) this.#options.received(message);
  }

  #welcome({ session, heartbeatMs, recoveredAt = 0 }: Welcome): void {
    if (this.#welcomed) return;
    if (recoveredAt < this.#options.recoveredAt) {
      const outdated = 'this manager does not know yet that the cluster was recovered';
      return this.finish({ error: new ClusterError('unavailable', outdated) });
    }
    this.#welcomed = true;
    this.#cancelTimer();
    this.#newPeriod(heartbeatMs);
    this.#schedule();
    this.#options.opened(recoveredAt, session);
  }

  #newPeriod(heartbeatMs: number): void {
    if (heartbeatMs >= 1) this.#heartbeatMs = heartbeatMs;
  }

  #schedule(): void {
    this.#cancelTimer = this.#options.clock.timer(this.#heartbeatMs, () => this.#tick());
  }

  /**
   * Sends a heartbeat, or ends the session if the last ones went unanswered. Counts heartbeats, not
   * time, so that a paused process reads pending answers before timing out.
   */
  #tick(): void {
    if (this.#unanswered >= missedHeartbeatsMax - 1) {
      this.finish({ error: new ClusterError('deadline', `no answer to ${missedHeartbeatsMax - 1} heartbeats`) });
      return;
    }
    this.#unanswered += 1;
    this.send({ kind: 'beat' });
    this.#schedule();
  }
}
