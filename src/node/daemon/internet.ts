import { Resolver } from 'node:dns/promises';
import { isRecord } from '../../lib/record.ts';
import type { Internet } from '../../manager/internet.ts';
import type { Outbound } from '../../worker/outbound/outbound.ts';

const answerBytesMax = 1024 ** 2;

/** Returns an `Internet` that connects with the host's CAs, proxy and resolver. */
export function internetThrough(outbound: Outbound): Internet {
  return {
    addresses: (host) => outbound.addresses(host),
    texts: resolveTexts,
    async send({ url, headers = {}, isUnverified = false, ...request }, signal) {
      const answer = await outbound.send({ ...request, url: new URL(url), headers, trust: { isUnverified }, signal });
      const body = (await answer.text(answerBytesMax)).toString('utf8');
      return { status: answer.status, body, header: (name) => answer.header(name) };
    },
  };
}

async function resolveTexts(name: string, signal: AbortSignal): Promise<readonly string[]> {
  // A new resolver reads the host's present resolv.conf, and can be cancelled alone.
  const resolver = new Resolver({ timeout: 3_000, tries: 2 });
  const cancel = (): void => resolver.cancel();
  signal.addEventListener('abort', cancel);
  try {
    return (await resolver.resolveTxt(name)).map((pieces) => pieces.join(''));
  } catch (error) {
    if (isRecord(error) && (error['code'] === 'ENODATA' || error['code'] === 'ENOTFOUND')) return [];
    throw error;
  } finally {
    signal.removeEventListener('abort', cancel);
  }
}
