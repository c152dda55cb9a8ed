/**
 * Asks a host what the CA will ask it, before an order, because CAs limit the number of failed
 * validations.
 */
import { abortable } from '../../lib/abortable.ts';
import { messageOf } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';
import { trialToken } from '../../model/routes/proxy.ts';
import type { Internet, WebAnswer } from '../internet.ts';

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
  // Ask even without an address: behind an HTTP proxy, a name may work that this machine cannot
  // resolve.
  const found = await findObstacle(internet, host, thumbprint, signal);
  if (found === undefined) return undefined;
  if (addresses.length === 0)
    return { reason: `${host} has no A or AAAA record: point it to a proxy node`, hasAddress: false };
  const reason = `${host} points to ${addresses.toSorted().slice(0, shownMax).join(', ')}, where ${found}`;
  return { reason, hasAddress: true };
}

/**
 * Says what keeps the trial from a proxy, and the remedy. Like the CA, it follows a CDN's redirect
 * to HTTPS, and accepts any certificate there. It follows no other, so that a host cannot make the
 * leader ask another server.
 */
async function findObstacle(
  internet: Internet,
  host: string,
  thumbprint: string,
  signal: AbortSignal,
): Promise<string | undefined> {
  const address = `${host}/.well-known/acme-challenge/${trialToken}`;
  const send = (url: string): Promise<WebAnswer> =>
    abortable(internet.send({ method: 'GET', url, isUnverified: true }, signal), signal);
  let isRedirected = false;
  let found: string;
  try {
    const first = await send(`http://${address}`);
    isRedirected = redirectsTo(first, `https://${address}`);
    const answer = isRedirected ? await send(`https://${address}`) : first;
    if (answer.status === 200 && answer.body.trim() === `${trialToken}.${thumbprint}`) return undefined;
    const server = answer.header('server');
    found = `${server === undefined ? 'a server' : quote(server)} answers with status ${answer.status}, not as this cluster`;
  } catch (error) {
    const cause = /\bE[A-Z]{4,}\b/.exec(messageOf(error))?.[0] ?? messageOf(error).slice(0, 200);
    found = `port ${isRedirected ? 443 : 80} does not answer (${cause})`;
  }
  return isRedirected
    ? `port 80 redirects to HTTPS, and ${found}: point it to a proxy node, or let your CDN accept any certificate of the cluster until the first one is there`
    : `${found}: point it to a proxy node, and open port 80`;
}

function redirectsTo(answer: WebAnswer, url: string): boolean {
  return answer.status >= 300 && answer.status < 400 && URL.parse(answer.header('location') ?? '')?.href === url;
}
