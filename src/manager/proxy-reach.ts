/** Asks the proxies which routes they cannot serve, for the verdict on a deploy. */

import { type Clock, deadline } from '../lib/clock.ts';
import { ClusterError } from '../lib/errors.ts';
import { Semaphore } from '../lib/semaphore.ts';
import type { NodeStream } from '../model/messages/node-stream.ts';
import { proxyNodes } from '../model/routes/routing.ts';
import type { ClusterView } from '../model/view.ts';

const askedNodesMax = 32;
const answersLimitMs = 3_000;

/**
 * Returns the addresses of the routes of which some proxy reaches no task. A silent proxy adds
 * none, as in `route ls`.
 */
export async function findUnreachedRoutes(
  view: ClusterView,
  clock: Clock,
  open: (nodeId: string) => Promise<NodeStream>,
): Promise<ReadonlySet<string>> {
  const addresses = new Set<string>();
  const silent = (): Error => new ClusterError('deadline', 'a proxy does not answer');
  const turns = new Semaphore(askedNodesMax);
  const ask = async (nodeId: string): Promise<void> => {
    const stream = await open(nodeId);
    try {
      stream.send({ kind: 'queryAnswers' });
      const { value: reply } = await deadline(clock, answersLimitMs, stream.messages().next(), silent);
      const counts = reply?.kind === 'answers' ? Object.entries(reply.accepting ?? {}) : [];
      for (const [address, count] of counts) if (count === 0) addresses.add(address);
    } finally {
      stream.close();
    }
  };
  const nodes = proxyNodes(view).filter(({ status }) => status.state !== 'down');
  const all = Promise.allSettled(nodes.map(({ id }) => turns.run(() => ask(id))));
  await deadline(clock, answersLimitMs, all, silent).catch(() => {});
  return new Set(addresses);
}
