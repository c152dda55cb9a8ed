/** Asks proxy nodes how they have answered. The counts cause no Raft write. */
import { deadline } from '../lib/clock.ts';
import { ClusterError, messageOf } from '../lib/errors.ts';
import { Semaphore } from '../lib/semaphore.ts';
import type { Node } from '../model/objects.ts';
import { type AnswerCounts, answerCounts, type RouteAnswers } from '../model/proxy.ts';
import { hostnameOf } from '../tasks/name.ts';
import { answer } from './containers/node.ts';
import { type ApiContext, manager } from './context.ts';

const askedMax = 32;
const answerLimitMs = 3_000;

export interface ClusterAnswers {
  /** The sums of the nodes that answered. */
  readonly answers: RouteAnswers;
  /** The other nodes by id, with the reason. */
  readonly unreported: Readonly<Record<string, string>>;
}

export async function readRouteAnswers(context: ApiContext, nodes: readonly Node[]): Promise<ClusterAnswers> {
  const turns = new Semaphore(askedMax);
  const sums = new Map<string, AnswerCounts>();
  const unreported: Record<string, string> = {};
  const add = async (node: Node) => {
    try {
      for (const [address, counts] of Object.entries(await ask(context, node))) {
        const sum = answerCounts((name) => counts[name] + (sums.get(address)?.[name] ?? 0));
        sums.set(address, sum);
      }
    } catch (error) {
      unreported[node.id] = messageOf(error);
    }
  };
  await Promise.all(nodes.map((node) => turns.run(() => add(node))));
  return { answers: Object.fromEntries(sums), unreported };
}

async function ask(context: ApiContext, node: Node): Promise<RouteAnswers> {
  if (node.status.state === 'down') throw new ClusterError('unavailable', `node ${hostnameOf(node)} is down`);
  const stream = await manager(context).openStream(node.id);
  const silent = () => new ClusterError('deadline', `node ${hostnameOf(node)} does not answer`);
  try {
    stream.send({ kind: 'queryAnswers' });
    return (await deadline(context.clock, answerLimitMs, answer(stream, 'answers'), silent)).answers;
  } finally {
    stream.close();
  }
}
