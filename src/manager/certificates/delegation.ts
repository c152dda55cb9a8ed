/**
 * Asks DNS whether a wildcard's challenge name leads to the proxies, before an order and before its
 * challenge, because CAs limit the number of failed validations.
 */
import { abortable } from '../../lib/abortable.ts';
import type { Random } from '../../lib/random.ts';
import {
  challengePort,
  formatChallengeName,
  formatDelegation,
  formatServerName,
  formatTrialName,
} from '../../model/routes/wildcard.ts';
import type { Internet } from '../internet.ts';
import type { Miss } from './reach.ts';

const shownMax = 8;

export interface Trial {
  readonly internet: Internet;
  readonly random: Random;
  readonly host: string;
  /** What a proxy of this cluster answers: the account's thumbprint, or a challenge's value. */
  readonly expected: string;
}

/** Whether a proxy answers a trial name with the expected text. Fails if no name server answers. */
export async function isAnswered({ internet, random, host, expected }: Trial, signal: AbortSignal): Promise<boolean> {
  const texts = await abortable(internet.texts(formatTrialName(host, random.uint32()), signal), signal);
  return texts.includes(expected);
}

/** Says whether the record or the port is missing. Undefined: one of the proxies has answered. */
export async function whyUndelegated(trial: Trial, signal: AbortSignal): Promise<Miss | undefined> {
  const { internet, host } = trial;
  const [name, server, record] = [formatChallengeName(host), formatServerName(host), formatDelegation(host)];
  // A silent port uses up the time, so the addresses are looked up meanwhile.
  const [isOurs, addresses] = await Promise.all([
    isAnswered(trial, signal).catch(() => undefined),
    abortable(internet.addresses(server), signal).catch(() => []),
  ]);
  if (isOurs === true) return undefined;
  const pointing = `${server} has no A or AAAA record: point ${host} to the proxy nodes`;
  // Proxies never deny a trial name, so a denial comes from other servers.
  if (isOurs === false) {
    const reason = `${name} does not lead to this cluster: add the DNS record "${record}" in place of any other of that name`;
    return { reason: addresses.length === 0 ? `${reason}; ${pointing}` : reason, hasAddress: false };
  }
  const silence = `no name server answers for ${name}`;
  if (addresses.length === 0)
    return { reason: `${silence}, which needs the DNS record "${record}"; ${pointing}`, hasAddress: false };
  const target = addresses.toSorted().slice(0, shownMax).join(', ');
  return {
    reason: `${silence}: open udp/${challengePort} and tcp/${challengePort} on the proxy nodes, and check that the DNS record "${record}" leads to them (${server} points to ${target})`,
    hasAddress: true,
  };
}
