/** Asks proxy nodes how they have answered. The counts cause no Raft write. */
import type { Node } from '../../model/objects.ts';
import { type AnswerCounts, answerCounts, type RouteAnswers } from '../../model/routes/proxy.ts';
import { askNodes } from '../ask-nodes.ts';
import { type ApiContext } from '../context.ts';

export interface ClusterAnswers {
  /** The sums of the nodes that answered. */
  readonly answers: RouteAnswers;
  /**
   * For each route, the number of tasks that accept connections, as reported by the proxy that
   * reaches the fewest.
   */
  readonly accepting: ReadonlyMap<string, number>;
  /** The nodes that did not answer, by id, with the reason. */
  readonly unreported: Readonly<Record<string, string>>;
}

export async function readRouteAnswers(context: ApiContext, nodes: readonly Node[]): Promise<ClusterAnswers> {
  const { replies, unreported } = await askNodes(context, nodes, () => ({ kind: 'queryAnswers' }), 'answers');
  const sums = new Map<string, AnswerCounts>();
  const accepting = new Map<string, number>();
  for (const reply of replies.values()) {
    for (const [address, counts] of Object.entries(reply.answers)) {
      const sum = answerCounts((name) => counts[name] + (sums.get(address)?.[name] ?? 0));
      sums.set(address, sum);
    }
    for (const [address, count] of Object.entries(reply.accepting ?? {}))
      accepting.set(address, Math.min(count, accepting.get(address) ?? count));
  }
  return { answers: Object.fromEntries(sums), accepting, unreported };
}
