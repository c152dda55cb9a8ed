import { ConnectionError, DaemonError, emptyNameText } from '../client/errors.ts';
import { messageOf } from '../lib/errors.ts';
import { printable, printableLines } from '../lib/text.ts';
import { compareReleases } from '../model/oldest-peer.ts';

/**
 * Returns the text of an error for the user. Messages from the daemon are marked, like in Docker's
 * client.
 */
export function describeError(error: unknown): string {
  const message = printableLines(messageOf(error));
  if (error instanceof DaemonError) return `Error response from daemon: ${sayCluster(message)}${adviceFor(error)}`;
  return error instanceof ConnectionError && !error.sent ? message : `Error: ${message}`;
}

/** Like `describeError`, for use after a prefix such as `failed to update config x: `. */
export function causeText(error: unknown): string {
  return error instanceof DaemonError ? `Error response from daemon: ${sayCluster(error.message)}` : messageOf(error);
}

/** Advises an upgrade if the daemon does not know the endpoint, which a later version has added. */
function adviceFor({ details }: DaemonError): string {
  return details.code === 'unknown_endpoint' ? ': this command needs a newer tscluster on the managers' : '';
}

/**
 * Says that the client is older or newer than the daemon, if that may be why the daemon has refused
 * the request: it has not understood it, or has found it incomplete. Returns '' otherwise.
 */
export function describeOtherRelease({ status, details }: DaemonError, own: string, daemon: string): string {
  const order = compareReleases(own, daemon);
  const isMisread = status === 400 || status === 501 || details.code === 'unknown_endpoint';
  if (order === 0 || !isMisread) return '';
  const [relation, advice] =
    order < 0 ? ['older', 'upgrade the client'] : ['newer', 'upgrade the cluster, or use its client'];
  return `This client is tscluster ${own}, and ${relation} than the cluster's ${printable(daemon)}. If that is the cause, ${advice}.`;
}

/**
 * Replaces "swarm" with "cluster" in a message of the daemon. The API keeps Docker's sentences,
 * because clients match them.
 */
function sayCluster(message: string): string {
  return message
    .replace(/\b(a|[Tt]he|this|your|node to) swarm(?=[ .,:]|$)/g, '$1 cluster')
    .replace(/^swarm (?=is |could )/i, 'The cluster ');
}

/**
 * Returns `text`, which says that nothing has this name, or the true cause if the name is empty.
 */
export function describeNotFound(name: string, text: string): string {
  return name === '' ? emptyNameText : text;
}
