/**
 * ClusterError ⇄ gRPC status. The kind travels in metadata too, since several kinds share a code.
 */
import { Metadata, type ServiceError, status } from '@grpc/grpc-js';
import { decodeDetails, detailsHeader, encodeDetails } from '../lib/error-details.ts';
import { ClusterError, type ErrorKind, errorKinds, outcomeUnknown, toClusterError } from '../lib/errors.ts';

const codes = {
  invalid: status.INVALID_ARGUMENT,
  not_found: status.NOT_FOUND,
  already_exists: status.ALREADY_EXISTS,
  conflict: status.ABORTED,
  failed_precondition: status.FAILED_PRECONDITION,
  permission_denied: status.PERMISSION_DENIED,
  unauthenticated: status.UNAUTHENTICATED,
  unavailable: status.UNAVAILABLE,
  deadline: status.DEADLINE_EXCEEDED,
  exhausted: status.RESOURCE_EXHAUSTED,
  unimplemented: status.UNIMPLEMENTED,
  cancelled: status.CANCELLED,
  internal: status.INTERNAL,
} as const satisfies Record<ErrorKind, status>;

const kindOfCode = new Map<number, ErrorKind>(errorKinds.map((kind) => [codes[kind], kind]));
const detailBytesMax = 4096;
/** grpc-js's messages for calls that failed before anything was sent. */
const neverLeft = /^(No connection established|Stream refused by server|Channel closed before call started)/;
/** The socket's own error in such a message. */
const socketError = /(?:Error|Last error): (?!Error|null)(.*?)\.? Resolution note/;
/**
 * OpenSSL's messages for a peer's certificate, or its root, that is not valid by this host's clock.
 */
const outOfTime = /certificate (is not yet valid|has expired)/;
/** grpc-js's messages for a name that is unknown, or was not resolved before the deadline. */
const unresolved = /^(Name resolution|Deadline exceeded after .*waiting for name resolution)/;

export interface StatusObject {
  readonly code: status;
  readonly details: string;
  readonly metadata: Metadata;
}

/** The metadata key of the error kind. Errors raised by grpc-js itself lack it. */
const kindKey = 'tscluster-kind';

export function toStatus(error: unknown): StatusObject {
  const { kind, message, details } = toClusterError(error);
  const metadata = new Metadata();
  metadata.set(kindKey, kind);
  const header = encodeDetails(details);
  if (header !== undefined) metadata.set(detailsHeader, header);
  return { code: codes[kind], details: message.slice(0, detailBytesMax), metadata };
}

/** Whether a call has failed because, by this host's clock, the peer's certificate is not valid. */
export function isValidityFailure({ cause }: ClusterError): boolean {
  const { details = '' } = (cause ?? {}) as Partial<ServiceError>;
  return neverLeft.test(details) && outOfTime.test(details);
}

/**
 * Converts anything that a gRPC call rejects with to a ClusterError. `peer` names the node that was
 * asked.
 */
export function fromServiceError(error: Error, peer: string): ClusterError {
  const { code, details = error.message, metadata } = error as Partial<ServiceError>;
  if (code === undefined) return toClusterError(error);
  const sent = errorKinds.find((kind) => kind === metadata?.get(kindKey)[0]);
  if (sent !== undefined)
    return new ClusterError(sent, details, { cause: error, details: decodeDetails(metadata?.get(detailsHeader)[0]) });
  const kind = kindOfCode.get(code) ?? 'internal';
  const unreachable = (reason: string): ClusterError =>
    new ClusterError('unavailable', `${peer} cannot be reached: ${reason}`, { cause: error });
  if (unresolved.test(details)) return unreachable('its name could not be resolved');
  if (kind === 'deadline') return outcomeUnknown(`${peer} did not answer in time`, error);
  const isBroken = kind === 'unavailable' || kind === 'cancelled' || details.startsWith('Received RST_STREAM');
  if (!isBroken) return new ClusterError(kind, details, { cause: error });
  // A request that never left was not carried out; one that was under way when the connection broke
  // may have been.
  if (neverLeft.test(details)) return unreachable(socketError.exec(details)?.[1] ?? 'it accepts no connection');
  return outcomeUnknown(`${peer} went away before it answered`, error);
}
