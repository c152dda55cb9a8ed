/** Thrown for a broken invariant. Going on could lose data, so the node stops for good. */
export class RaftFault extends Error {
  override readonly name: string = 'RaftFault';
}

/**
 * Asserts a local invariant, also in production. No message from the network may make such an
 * assertion fail: `refusal.ts` drops what no correct peer sends.
 */
export function must(condition: boolean, message: string): asserts condition {
  if (!condition) throw new RaftFault(message);
}

export function unreachable(value: never): never {
  throw new RaftFault(`unexpected value: ${String(value)}`);
}
