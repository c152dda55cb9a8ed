import { nodeGraceLabel } from '../../model/cluster/labels.ts';
import { nanosToMs } from '../../model/defaults.ts';
import { replyLimitMs } from '../../model/messages/node-request.ts';
import type { ClusterView } from '../../model/view.ts';
import type { DispatcherLimits } from './limits.ts';
import type { RegisteredNode } from './registered-node.ts';

const periodMinMs = 100;
const periodMaxMs = 60_000;
const periodDefaultNanos = 1e9;

/**
 * The shortest heartbeat period of the leader's own agent. Leader and agent run in one process, so
 * these heartbeats detect only a broken connection, and the leader pays both for sending and for
 * receiving them.
 */
const ownPeriodMinMs = 5_000;

/**
 * Returns how often an agent sends a heartbeat: the cluster's setting, stretched in a large
 * cluster.
 */
function heartbeatPeriodMs(view: ClusterView, { nodesPerPeriod, stretchMax }: DispatcherLimits): number {
  const set = view.cluster()?.spec.Dispatcher.HeartbeatPeriod ?? 0;
  const periodMs = nanosToMs(set > 0 ? set : periodDefaultNanos);
  const stretch = Math.min(stretchMax, Math.max(1, view.count('node') / nodesPerPeriod));
  return Math.round(Math.min(periodMaxMs, Math.max(periodMinMs, periodMs)) * stretch);
}

/**
 * Returns the silence after which a node is down: the cluster's setting, but never less than two
 * heartbeats.
 */
function heartbeatGraceMs(view: ClusterView, heartbeatMs: number, { missedHeartbeats }: DispatcherLimits): number {
  const set = nodeGraceLabel.read(view.cluster()?.spec.Labels);
  return set === undefined ? heartbeatMs * missedHeartbeats : Math.max(set, 2 * heartbeatMs);
}

/** Computes the heartbeat period and the grace of nodes that have a session with this leader. */
export class Heartbeats {
  readonly #view: ClusterView;
  readonly #leaderId: string;
  readonly #limits: DispatcherLimits;

  constructor(view: ClusterView, leaderId: string, limits: DispatcherLimits) {
    this.#view = view;
    this.#leaderId = leaderId;
    this.#limits = limits;
  }

  periodMs(nodeId: string): number {
    const periodMs = heartbeatPeriodMs(this.#view, this.#limits);
    return nodeId === this.#leaderId ? Math.max(periodMs, ownPeriodMinMs) : periodMs;
  }

  /**
   * Returns how long a healthy agent needs to notice that its session is dead, and to open another.
   * A longer grace that the cluster sets does not count, because commands wait this long.
   */
  reconnectMs(): number {
    const noticeMs = heartbeatPeriodMs(this.#view, this.#limits) * this.#limits.missedHeartbeats;
    return Math.min(replyLimitMs, noticeMs + this.#limits.registerWindowMs / 2);
  }

  /**
   * Returns the silence after which the node is down. A host that shuts down gets the grace of a
   * stopped daemon, even if it cannot send `leaving`.
   */
  graceMs(node: RegisteredNode): number {
    return node.isShuttingDown ? this.leaveGraceMs(node) : heartbeatGraceMs(this.#view, node.heartbeatMs, this.#limits);
  }

  /** Returns the grace of a planned stop, which is never shorter than that of a crash. */
  leaveGraceMs({ heartbeatMs }: RegisteredNode): number {
    return Math.max(heartbeatGraceMs(this.#view, heartbeatMs, this.#limits), this.#limits.leaveGraceMs);
  }
}

const recoveryWindowMinMs = 30_000;
const recoveryWindowPerNodeMs = 200;

/**
 * Returns how much longer workers have to register after a recovery or restore; 0 once that time is
 * over. Workers may not know the leader's address until the leader calls them, and it calls ten per
 * second.
 */
export function recoveryWindowMs(view: ClusterView, now: number): number {
  const recoveredAt = view.cluster()?.recoveredAt;
  if (recoveredAt === undefined) return 0;
  const windowMs = recoveryWindowMinMs + recoveryWindowPerNodeMs * view.count('node');
  return Math.max(0, windowMs - Math.max(0, now - recoveredAt));
}

/**
 * Yields how long each node has to register with a new leader, since sessions end with the old
 * leader.
 */
export function* registrationWindows(
  view: ClusterView,
  now: number,
  limits: DispatcherLimits,
): Iterable<readonly [nodeId: string, ms: number]> {
  const windowMs = Math.max(limits.registerWindowMs, heartbeatGraceMs(view, heartbeatPeriodMs(view, limits), limits));
  const workerWindowMs = Math.max(windowMs, recoveryWindowMs(view, now));
  for (const { id, role, status } of view.list('node')) {
    if (status.state === 'ready') yield [id, role === 'worker' ? workerWindowMs : windowMs];
    else if (status.state === 'disconnected')
      yield [id, status.isOutdated ? limits.outdatedGraceMs : Math.max(windowMs, limits.leaveGraceMs)];
  }
}
