/** Which peers have stopped answering WireGuard's handshakes. Pure. */

/**
 * A peer is stale this long after its last handshake. With keepalives a handshake comes every 145 s
 * at the latest, and its keys end after 180 s.
 */
export const staleMs = 180_000;
/**
 * How long a peer that is new or back has for its first handshake. An idle device tries every 25 s,
 * and then every 5 s.
 */
export const greetingMs = 40_000;

export interface Handshake {
  /** Seconds since the epoch, as `wg` prints them. 0: never. */
  readonly atS: number;
  /**
   * When the peer becomes stale. The time is on the monotonic clock, so that a step of the wall
   * clock makes no peer stale.
   */
  readonly staleAt: number;
}

/** By node id. */
export type Handshakes = ReadonlyMap<string, Handshake>;

/**
 * Updates the known handshakes. `latest` has the time of the last handshake with each peer that is
 * up.
 */
export function withLatest(
  known: Handshakes,
  latest: ReadonlyMap<string, number>,
  { now, monotonic }: { readonly now: number; readonly monotonic: number },
): Handshakes {
  return new Map(
    [...latest].map(([nodeId, atS]) => {
      const before = known.get(nodeId);
      const leftMs = Math.min(Math.max(atS * 1000 + staleMs - now, greetingMs), staleMs);
      return [nodeId, before?.atS === atS ? before : { atS, staleAt: monotonic + leftMs }];
    }),
  );
}

export function staleOf(known: Handshakes, monotonic: number): readonly string[] {
  return [...known].flatMap(([nodeId, { staleAt }]) => (staleAt <= monotonic ? nodeId : [])).sort();
}
