export interface DispatcherLimits {
  /** A node is down after this many heartbeat periods of silence. */
  readonly missedHeartbeats: number;
  /** How long nodes have to register with a new leader. */
  readonly registerWindowMs: number;
  /** The least time after a graceful disconnect until a node is marked down. */
  readonly leaveGraceMs: number;
  /** How long a node that is too old may be silent. Its remedy stops the daemon for an install. */
  readonly outdatedGraceMs: number;
  /** The heartbeat period stretches in proportion beyond this many nodes… */
  readonly nodesPerPeriod: number;
  /** …up to this many times. */
  readonly stretchMax: number;
  /**
   * The rate limit for one node's registrations and new descriptions: this many at once, then one
   * per `registrationMs`. The node's reports of volumes and images have the same limit, and are
   * counted separately.
   */
  readonly registrationBurst: number;
  readonly registrationMs: number;
  readonly helloLimitMs: number;
  /** Task statuses that wait to be stored, over all nodes. */
  readonly waitingStatusesMax: number;
  /** Streams that have not sent their hello yet, over all nodes. */
  readonly unregisteredMax: number;
  /**
   * Streams of one node that have not sent their hello yet. An agent opens one stream at a time.
   */
  readonly unregisteredPerNodeMax: number;
}

export const defaultDispatcherLimits: DispatcherLimits = {
  missedHeartbeats: 3,
  registerWindowMs: 6_000,
  leaveGraceMs: 30_000,
  outdatedGraceMs: 600_000,
  nodesPerPeriod: 500,
  stretchMax: 10,
  registrationBurst: 10,
  registrationMs: 1_000,
  helloLimitMs: 5_000,
  waitingStatusesMax: 200_000,
  unregisteredMax: 5_000,
  unregisteredPerNodeMax: 3,
};
