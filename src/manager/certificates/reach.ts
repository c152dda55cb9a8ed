/**
 * Asks a host what the CA will ask it, before an order, because CAs limit the number of failed
 * validations.
 */
import { abortable } from '../../lib/abortable.ts';
import { messageOf } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';
import { trialToken } from '../../model/routes/proxy.ts';
import type { Internet } from '../internet.ts';

const shownMax = 8;

export interface Miss {
  readonly reason: string;
  /** DNS has an address for the host, so the cause may be a proxy that is still starting. */
  readonly hasAddress: boolean;
}

/**
 * Asks the host for a trial challenge, and says what answered in place of this cluster. Undefined:
 * one of this cluster's proxies answered.
 */
export async function whyUnreached(
  internet: Internet,
  host: string,
  thumbprint: string,
  signal: AbortSignal,
): Promise<Miss | undefined> {
  const addresses = await abortable(internet.addresses(host), signal).catch(() => []);
  let found: string;
  // Ask even without an address: behind an HTTP proxy, a name may work that this machine cannot
  // resolve.
  try {
    const url = `http://${host}/.well-known/acme-challenge/${trialToken}`;
    const answer = await abortable(internet.send({ method: 'GET', url }, signal), signal);
    if (answer.status === 200 && answer.body.trim() === `${trialToken}.${thumbprint}`) return undefined;
    const server = answer.header('server');
    found = `${server === undefined ? 'a server' : quote(server)} answers with status ${answer.status}, not as this cluster`;
  } catch (error) {
    found = `port 80 does not answer (${/\bE[A-Z]{4,}\b/.exec(messageOf(error))?.[0] ?? messageOf(error).slice(0, 200)})`;
  }
  if (addresses.length === 0)
    return { reason: `${host} has no A or AAAA record: point it to a proxy node`, hasAddress: false };
  const reason = `${host} points to ${addresses.toSorted().slice(0, shownMax).join(', ')}, where ${found}: point it to a proxy node, and open port 80`;
  return { reason, hasAddress: true };
}
