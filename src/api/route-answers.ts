/** Asks proxy nodes how they have answered. The counts cause no Raft write. */
import { deadline } from '../lib/clock.ts';
import { ClusterError, messageOf } from '../lib/errors.ts';
import { Semaphore } from '../lib/semaphore.ts';
import type { FromNode, ToNode } from '../model/messages/node-stream.ts';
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
  /** By route: the tasks that accept connections, from the proxy that reaches fewest. */
  readonly accepting: ReadonlyMap<string, number>;
  /** The other nodes by id, with the reason. */
  readonly unreported: Readonly<Record<string, string>>;
}

export async function readRouteAnswers(context: ApiContext, nodes: readonly Node[]): Promise<ClusterAnswers> {
  const { replies, unreported } = await askProxies(context, nodes, () => ({ kind: 'queryAnswers' }), 'answers');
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

export async function askProxies<K extends FromNode['kind']>(
  context: ApiContext,
  nodes: readonly Node[],
  question: (node: Node) => ToNode,
  kind: K,
) {
  const turns = new Semaphore(askedMax);
  const replies = new Map<Node, Extract<FromNode, { kind: K }>>();
  const unreported: Record<string, string> = {};
  const add = async (node: Node) => {
    try {
      replies.set(node, await ask(context, node, question(node), kind));
    } catch (error) {
      unreported[node.id] = messageOf(error);
    }
  };
  await Promise.all(nodes.map((node) => turns.run(() => add(node))));
  return { replies, unreported };
}

async function ask<K extends FromNode['kind']>(context: ApiContext, node: Node, question: ToNode, kind: K) {
  if (node.status.state === 'down') throw new ClusterError('unavailable', `node ${hostnameOf(node)} is down`);
  const stream = await manager(context).openStream(node.id);
  const silent = () => new ClusterError('deadline', `node ${hostnameOf(node)} does not answer`);
  try {
    stream.send(question);
    return await deadline(context.clock, answerLimitMs, answer(stream, kind), silent);
  } finally {
    stream.close();
  }
}
