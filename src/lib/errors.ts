/**
 * One error class for everything a caller may handle. `kind` decides the gRPC status and the HTTP
 * code (tables in `src/rpc/status.ts` and `src/api/errors.ts`); `retryable` decides whether the
 * same call may succeed later.
 */
import type { ErrorDetails } from './error-details.ts';

export const errorKinds = [
  'invalid', // the request is wrong and will stay wrong
  'not_found',
  'already_exists',
  'conflict', // the object changed since it was read ("update out of sequence")
  'failed_precondition', // right request, wrong state
  'permission_denied',
  'unauthenticated',
  'unavailable', // no leader, no quorum, peer away: may succeed later
  'deadline', // no answer in time: the outcome is unknown
  'exhausted', // a bound was reached
  'unimplemented', // known to Docker, not built here
  'cancelled',
  'internal',
] as const;

export type ErrorKind = (typeof errorKinds)[number];

export interface ClusterErrorOptions {
  readonly cause?: unknown;
  readonly details?: ErrorDetails | undefined;
  /** Default: true for `unavailable`, `deadline` and `exhausted`. */
  readonly retryable?: boolean;
}

/**
 * The longest message. Messages are bounded because they may quote input, and go to logs and
 * callers.
 */
const charsMax = 4_000;

export class ClusterError extends Error {
  override readonly name = 'ClusterError';
  readonly kind: ErrorKind;
  readonly retryable: boolean;
  readonly details: ErrorDetails;

  constructor(kind: ErrorKind, message: string, options: ClusterErrorOptions = {}) {
    super(
      message.length > charsMax ? `${message.slice(0, charsMax)}…` : message,
      options.cause === undefined ? undefined : { cause: options.cause },
    );
    this.kind = kind;
    this.details = options.details ?? {};
    this.retryable = options.retryable ?? (kind === 'unavailable' || kind === 'deadline' || kind === 'exhausted');
  }
}

/** Lists `error` and its causes, outermost first. */
export function causesOf(error: unknown): readonly NodeJS.ErrnoException[] {
  return error instanceof Error ? [error, ...causesOf(error.cause)] : [];
}

export function invalid(message: string, details?: ErrorDetails): ClusterError {
  return new ClusterError('invalid', message, { details });
}

/** Makes the error for a request that is right, but that the present state does not allow. */
export function refused(message: string): ClusterError {
  return new ClusterError('failed_precondition', message);
}

/**
 * Makes the error for a write that names an outdated version of the object. Docker's clients match
 * the words of the message.
 */
export function outOfSequence(why = ''): ClusterError {
  return new ClusterError('conflict', `update out of sequence${why}`, { details: { code: 'out_of_sequence' } });
}

/** Makes the error for a call whose other end was lost after it may have done the work. */
export function outcomeUnknown(message: string, cause?: unknown): ClusterError {
  return new ClusterError('deadline', message, { cause, details: { code: 'outcome_unknown' } });
}

/**
 * Makes the error for a feature that is not supported. `thing` starts the message, and ends in its
 * verb: `image mounts are`.
 */
export function unsupported(thing: string, advice = ''): ClusterError {
  return new ClusterError('unimplemented', `${thing} not supported yet${advice}`);
}

export function isKind(error: unknown, kind: ErrorKind): error is ClusterError {
  return error instanceof ClusterError && error.kind === kind;
}

/** The details of anything thrown. */
export function detailsOf(error: unknown): ErrorDetails {
  return error instanceof ClusterError ? error.details : {};
}

/** The message of anything thrown. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Wraps anything thrown that is not a ClusterError yet. */
export function toClusterError(error: unknown): ClusterError {
  return error instanceof ClusterError ? error : new ClusterError('internal', messageOf(error), { cause: error });
}
