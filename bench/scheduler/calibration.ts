/**
 * A fixed piece of work that tells how fast this machine is right now. Like a scheduler with its
 * store, it copies small objects, indexes and sorts them, and leaves garbage. It uses no code of
 * tscluster. If it changes, SwarmKit's figures in cases.ts have to be recorded again.
 */
export function calibrationMs(): number {
  globalThis.gc?.();
  const start = performance.now();
  const rows = new Map<string, { readonly id: string; readonly rank: number }>();
  for (let at = 0; at < 100_000; at++) {
    const rank = (at * 7_919) % 50_021;
    const row = { id: `row${rank}`, rank, labels: { at: `${at}` } };
    rows.set(row.id, JSON.parse(JSON.stringify(row)) as typeof row);
  }
  [...rows.values()].sort((a, b) => a.rank - b.rank);
  return performance.now() - start;
}
