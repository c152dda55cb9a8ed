/**
 * Notices live hosts that share a node's identity, as after the boot of a disk's snapshot. Each
 * host takes the session from the other, so their daemons register in turns. Addresses prove
 * nothing: one host may have several addresses, and several hosts may share one.
 */
import type { Cancel, Clock } from '../../lib/clock.ts';
import { sameSpec } from '../../model/equal.ts';
import type { Node } from '../../model/objects.ts';

/**
 * How many turns two daemons must each take to count as clones. One or two turns may be late
 * messages of a daemon that has ended.
 */
const turnsMin = 4;
/**
 * How long a daemon, and a finding of clones, are remembered. A daemon that has lost its session
 * asks again within a few seconds.
 */
const rememberedMs = 15_000;
const daemonsMax = 8;

interface Daemon {
  readonly firstSession: string;
  readonly addr: string;
  /** How often this daemon has registered after another daemon. */
  readonly turns: number;
  readonly seenAt: number;
}

interface Alarm {
  readonly addrs: readonly string[];
  readonly cancel: Cancel;
}

/**
 * Reports the addresses of a node's clones. An empty list says that the node has one host again.
 */
type Report = (nodeId: string, addrs: readonly string[]) => void;

export class Clones {
  readonly #clock: Clock;
  readonly #report: Report;
  /** The daemons that have recently registered, by node. The latest comes last. */
  readonly #daemons = new Map<string, readonly Daemon[]>();
  readonly #alarms = new Map<string, Alarm>();

  constructor(clock: Clock, report: Report) {
    this.#clock = clock;
    this.#report = report;
  }

  /**
   * Takes over the clones that an earlier leader has found. Each finding expires unless this leader
   * makes it too.
   */
  start(nodes: Iterable<Node>): void {
    for (const { id, status } of nodes) if (status.cloneAddrs !== undefined) this.#raise(id, status.cloneAddrs);
  }

  stop(): void {
    for (const { cancel } of this.#alarms.values()) cancel();
    this.#alarms.clear();
    this.#daemons.clear();
  }

  /** Notes that a daemon asks for a session from this address. */
  note(nodeId: string, firstSession: string, addr: string): void {
    const now = this.#clock.monotonic();
    const recent = (this.#daemons.get(nodeId) ?? []).filter(({ seenAt }) => now - seenAt < rememberedMs);
    if (recent.at(-1)?.firstSession === firstSession) return;
    const known = recent.find((one) => one.firstSession === firstSession);
    const daemon = { firstSession, addr, turns: (known?.turns ?? 0) + 1, seenAt: now };
    const daemons = [...recent.filter((one) => one !== known), daemon].slice(-daemonsMax);
    this.#daemons.set(nodeId, daemons);
    const rivals = daemons.filter(({ turns }) => turns >= turnsMin);
    if (rivals.length > 1) this.#raise(nodeId, [...new Set(rivals.map((one) => one.addr))].toSorted());
  }

  forget(nodeId: string): void {
    this.#daemons.delete(nodeId);
  }

  #raise(nodeId: string, addrs: readonly string[]): void {
    const earlier = this.#alarms.get(nodeId);
    earlier?.cancel();
    const cancel = this.#clock.timer(rememberedMs, () => {
      this.#alarms.delete(nodeId);
      this.#report(nodeId, []);
    });
    this.#alarms.set(nodeId, { addrs, cancel });
    if (earlier === undefined || !sameSpec(earlier.addrs, addrs)) this.#report(nodeId, addrs);
  }
}
