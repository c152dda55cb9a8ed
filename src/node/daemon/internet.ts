import type { Internet } from '../../manager/internet.ts';
import type { Outbound } from '../../worker/outbound/outbound.ts';

const answerBytesMax = 1024 ** 2;

/** Returns an `Internet` that connects with the host's CAs, proxy and resolver. */
export function internetThrough(outbound: Outbound): Internet {
  return {
    addresses: (host) => outbound.addresses(host),
    async send({ url, headers = {}, isUnverified = false, ...request }, signal) {
      const answer = await outbound.send({ ...request, url: new URL(url), headers, trust: { isUnverified }, signal });
      const body = (await answer.text(answerBytesMax)).toString('utf8');
      return { status: answer.status, body, header: (name) => answer.header(name) };
    },
  };
}
