/**
 * A broken invariant: a bug in tscluster, never bad input. The checks stay on in production.
 *
 * Much of the code catches errors, to try again or to answer a caller. To keep that from hiding a
 * bug, a process-wide handler runs before the error is thrown: the daemon's is in
 * `src/node/daemon/bugs.ts`, the simulator's in `test/sim/world.ts`.
 */
export class InvariantError extends Error {
  override readonly name = 'InvariantError';
}

/** `wrong` says what is corrupt: the memory of this `process`, or an `object` in the store. */
type Handler = (error: InvariantError, wrong: 'process' | 'object') => void;

let handler: Handler = (error) => {
  throw error;
};

/** Installs the process-wide handler. The default handler throws. */
export function onBrokenInvariant(handle: Handler): void {
  handler = handle;
}

/**
 * Checks the state in this process's memory. Throws {@link InvariantError} if `condition` is false,
 * and the daemon stops rather than continue with corrupt state.
 */
export function assert(condition: unknown, message: string): asserts condition {
  if (!condition) throw broken(message);
}

/** Ends a switch over a union: the compiler proves that no case is missing. */
export function unreachable(value: never): never {
  throw broken(`unexpected value: ${JSON.stringify(value)}`);
}

/**
 * Checks an invariant of the stored state without stopping the daemon: every new leader would crash
 * on the same object. If it returns false, the caller must skip the object.
 */
export function checkStored(condition: boolean, message: string): boolean {
  if (!condition) handler(new InvariantError(message), 'object');
  return condition;
}

function broken(message: string): InvariantError {
  const error = new InvariantError(message);
  handler(error, 'process');
  return error;
}
