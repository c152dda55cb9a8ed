/**
 * Prevents split brain after a recovery or restore. Both start a new Raft group, while managers of
 * the old group may come back online and elect their own leader. Managers therefore compare groups,
 * and a member of the older group abandons it and joins the newer one.
 */

import type { Cancel, Clock } from '../lib/clock.ts';
import { defined } from '../lib/defined.ts';
import type { NodeRole } from '../model/spec.ts';
import type { ClusterView } from '../model/view.ts';
import type { Dialer, Group, GroupState } from '../rpc/port.ts';
import type { Consensus } from './consensus.ts';
import type { LeaderLoop } from './store/port.ts';

export interface GroupOptions {
  readonly view: ClusterView;
  readonly consensus: Consensus;
  /** When a recovery or restore began this Raft group. See `Group`. */
  readonly recoveredAt: number;
}

export function groupOf({ consensus, recoveredAt }: Omit<GroupOptions, 'view'>): Group {
  return { recoveredAt, managers: consensus.members().map(({ nodeId, addr }) => ({ nodeId, addr })) };
}

export function groupStateOf(options: GroupOptions): GroupState {
  const { view, consensus } = options;
  const leader = consensus.leader()?.addr;
  const { term: lastTerm, index: lastIndex } = consensus.logEnd();
  const known = { lastTerm, lastIndex, changedAt: view.changedAt };
  return { ...groupOf(options), ...defined({ leader }), ...known };
}

/** The time between two rounds of calls. It is shorter than the shortest election timeout. */
const callEveryMs = 900;
/**
 * The time between two checks while Raft reaches all members. Raft takes about as long to notice
 * that a member is missing.
 */
const checkEveryMs = 3_000;
const workersPerRound = 10;
/** Removed managers rarely return later than this after a recovery, so the calls then slow down. */
const recentMs = 24 * 3600_000;
const slowRounds = 30;

export interface GroupDiscoveryOptions extends GroupOptions {
  readonly dialer: Dialer;
  readonly clock: Clock;
  readonly hasSession: (nodeId: string) => boolean;
  /** Called when another manager reports that the cluster has a later Raft group. */
  readonly onLaterGroup: (group: Group) => void;
}

/**
 * The leader contacts the nodes that may not know this group. Members that Raft does not reach may
 * belong to a later one. After a recovery, managers that are no members may belong to an earlier
 * one. Workers without a session may know only managers that have been replaced.
 */
export class GroupDiscovery implements LeaderLoop {
  readonly name = 'group discovery';
  readonly #options: GroupDiscoveryOptions;
  #cancel: Cancel = () => {};
  /** The round-robin position in the list of workers without a session. */
  #turns = 0;
  #rounds = 0;

  constructor(options: GroupDiscoveryOptions) {
    this.#options = options;
  }

  /**
   * Makes one round of calls, and schedules the next. The first round comes before anything else
   * that this leader does.
   */
  start(): void {
    const { consensus, recoveredAt } = this.#options;
    const missing = consensus.members().filter(({ reachability }) => reachability === 'unreachable');
    for (const { addr } of missing) void this.#call(addr, 'manager');
    // In the first round no worker has a session yet. That call is urgent only after a recovery.
    if (recoveredAt > 0 || this.#rounds > 0) this.#announce();
    this.#rounds++;
    const delayMs = recoveredAt > 0 || missing.length > 0 ? callEveryMs : checkEveryMs;
    this.#cancel = this.#options.clock.timer(delayMs, () => this.start());
  }

  async stop(): Promise<void> {
    this.#cancel();
  }

  /**
   * Tells the nodes that may not know this group about it. Each address is called both as a manager
   * and as a worker, because a node may have missed a change of its role, and a call reaches only
   * one role.
   */
  #announce(): void {
    for (const addr of new Set([...this.#managers(), ...this.#workers()])) {
      void this.#call(addr, 'manager');
      void this.#call(addr, 'worker');
    }
  }

  async #call(addr: string, role: NodeRole): Promise<void> {
    const { dialer, recoveredAt, onLaterGroup } = this.#options;
    try {
      const peer = dialer.dial(addr, role);
      const theirs = await peer.compareGroups(groupOf(this.#options)).finally(() => peer.close());
      // A worker must not be able to make managers abandon their state.
      if (role === 'manager' && theirs.recoveredAt > recoveredAt) onLaterGroup(theirs);
    } catch {
      // The peer is offline, or has just abandoned its group.
    }
  }

  /**
   * Lists the addresses of the managers of earlier groups that have not joined this group,
   * including removed managers.
   */
  #managers(): readonly string[] {
    const { view, consensus, recoveredAt, clock } = this.#options;
    if (recoveredAt === 0) return [];
    const members = consensus.members();
    const ids = new Set(members.map(({ nodeId }) => nodeId));
    const strangers = [...view.list('node')].flatMap(({ id, role, manager }) =>
      role === 'manager' && manager !== undefined && !ids.has(id) ? [manager.addr] : [],
    );
    const isDue = clock.now() < recoveredAt + recentMs || this.#rounds % slowRounds === 0;
    const earlier = isDue ? (view.cluster()?.earlierManagers ?? []) : [];
    return [...strangers, ...earlier].filter((addr) => !members.some((member) => member.addr === addr));
  }

  /**
   * Returns the addresses of the next few nodes that have no session and are no members. Such nodes
   * listen on the managers' port (`node/member/rediscovery.ts`). After a recovery, the call must
   * come before a worker counts as down, or its running tasks would be replaced.
   */
  #workers(): readonly string[] {
    const { view, consensus, hasSession } = this.#options;
    const memberIds = new Set(consensus.members().map(({ nodeId }) => nodeId));
    const lost = [...view.list('node')].flatMap(({ id, description, status: { addr } }) =>
      memberIds.has(id) || hasSession(id) || description?.hasLeft || addr === '' ? [] : [addr],
    );
    const first = this.#turns < lost.length ? this.#turns : 0;
    const called = lost.slice(first, first + workersPerRound);
    this.#turns = first + called.length;
    const [port = ''] = /:\d+$/.exec(consensus.leader()?.addr ?? '') ?? [];
    return called.map((addr) => (addr.includes(':') ? `[${addr}]${port}` : `${addr}${port}`));
  }
}
