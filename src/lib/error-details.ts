/** What a program needs to know of an error, so that it never reads the message. */
import { isRecord } from './record.ts';

const errorCodes = [
  'out_of_sequence', // the object has changed since it was read
  'port_in_use',
  'route_in_use',
  'in_use_by_task', // ends when the task has stopped, or a volume's export, import or backup has ended
  'unknown_endpoint', // the daemon is older than its client
  'manager_disk', // a manager's disk or log has held up the change
  'outcome_unknown', // the leader or another peer was lost before it answered
  'pull_limit', // a registry limits the requests of this login or address
  'overtaken', // another deploy or a rollback has begun during this deploy
  'partial_backup', // nothing has begun; the request works without `whole`
] as const;

export interface ErrorDetails {
  readonly code?: (typeof errorCodes)[number];
  /** The object of a plan that was refused, and the message without that object's name. */
  readonly refused?: { readonly kind: string; readonly name: string; readonly reason: string };
  /** The service that has what was asked for. */
  readonly holder?: string;
  /** Existing names that the user may have meant. */
  readonly meant?: readonly string[];
}

/**
 * The header that carries the details, in HTTP and gRPC alike. The body of an error stays as Docker
 * has it.
 */
export const detailsHeader = 'tscluster-error';
/** Details may quote input, and Node.js refuses answers with over 16 KiB of headers. */
const headerCharsMax = 8_000;

export function encodeDetails(details: ErrorDetails): string | undefined {
  const text = encodeURIComponent(JSON.stringify(details));
  return Object.keys(details).length === 0 || text.length > headerCharsMax ? undefined : text;
}

/** Decodes the details from their header, and leaves out what this version does not know. */
export function decodeDetails(header: unknown): ErrorDetails | undefined {
  const sent = typeof header === 'string' ? parsed(header) : undefined;
  if (!isRecord(sent)) return undefined;
  const { refused, holder, meant } = sent;
  const code = errorCodes.find((known) => known === sent['code']);
  const { kind, name, reason } = isRecord(refused) ? refused : {};
  return {
    ...(code && { code }),
    ...(isText(kind) && isText(name) && isText(reason) && { refused: { kind, name, reason } }),
    ...(isText(holder) && { holder }),
    ...(Array.isArray(meant) && { meant: meant.filter(isText) }),
  };
}

function parsed(header: string): unknown {
  try {
    return JSON.parse(decodeURIComponent(header));
  } catch {
    return undefined;
  }
}

function isText(value: unknown): value is string {
  return typeof value === 'string';
}
