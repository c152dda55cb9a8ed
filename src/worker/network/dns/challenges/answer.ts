/** What a proxy node answers on port 53: the challenges of wildcards, and nothing else. Pure. */
import type { SiteRecord } from '../../../../model/routes/proxy.ts';
import { formatChallengeName, readTrialName } from '../../../../model/routes/wildcard.ts';
import {
  type Query,
  type Reply,
  rcode,
  readQuery,
  recordType,
  textData,
  withoutRecursion,
  writeRefusal,
  writeReply,
} from '../message.ts';

/** The sites that wait for a certificate, by their challenge name. */
export type Challenges = ReadonlyMap<string, SiteRecord>;

export function collectChallenges(sites: Iterable<SiteRecord>): Challenges {
  const waiting = [...sites].filter(({ dnsChallenge }) => dnsChallenge !== undefined);
  return new Map(waiting.map((site) => [formatChallengeName(site.host), site]));
}

/**
 * Returns the answer to a packet, or undefined if the packet gets none. Every answer fits the
 * smallest UDP packet, and none may be cached.
 */
export function answerPacket(challenges: Challenges, packet: Buffer): Buffer | undefined {
  const query = readQuery(packet);
  if (!('refuse' in query)) return withoutRecursion(writeReply(query, chooseReply(challenges, query), query.udpBytes));
  return query.refuse === 'drop' ? undefined : withoutRecursion(writeRefusal(packet, query.refuse));
}

function chooseReply(challenges: Challenges, query: Query): Reply {
  if (query.edns !== undefined && query.edns.version > 0) return { rcode: rcode.badVersion };
  // Resolvers mix the case of a name, to recognise forged answers.
  const name = query.name.toLowerCase();
  const tried = readTrialName(name);
  const site = challenges.get(tried ?? name);
  if (site === undefined || !query.isInternet) return { rcode: rcode.refused };
  // A resolver may ask for another type first, to hide its question from the servers above.
  if (query.type !== recordType.txt) return { rcode: rcode.ok, authoritative: true };
  const texts = [tried && site.thumbprint, site.dnsChallenge?.value].filter((text) => text !== undefined);
  // After a refusal, a resolver asks the next proxy. An empty answer would fail the order.
  if (texts.length === 0) return { rcode: rcode.refused };
  return { rcode: rcode.ok, records: texts.map(textData), authoritative: true };
}
