/** Puts one question to many nodes, each on a stream of its own. */
import { deadline } from '../lib/clock.ts';
import { ClusterError, messageOf } from '../lib/errors.ts';
import { Semaphore } from '../lib/semaphore.ts';
import type { FromNode, ToNode } from '../model/messages/node-stream.ts';
import type { Node } from '../model/objects.ts';
import { hostnameOf } from '../tasks/name.ts';
import { answer } from './containers/node.ts';
import { type ApiContext, manager } from './context.ts';

export const askedNodesMax = 32;

export async function askNodes<K extends FromNode['kind']>(
  context: ApiContext,
  nodes: readonly Node[],
  question: (node: Node) => ToNode,
  kind: K,
  limitMs = 3_000,
) {
  const turns = new Semaphore(askedNodesMax);
  const replies = new Map<Node, Extract<FromNode, { kind: K }>>();
  const unreported: Record<string, string> = {};
  const add = async (node: Node) => {
    try {
      replies.set(node, await ask(context, node, question(node), { kind, limitMs }));
    } catch (error) {
      unreported[node.id] = messageOf(error);
    }
  };
  await Promise.all(nodes.map((node) => turns.run(() => add(node))));
  return { replies, unreported };
}

async function ask<K extends FromNode['kind']>(
  context: ApiContext,
  node: Node,
  question: ToNode,
  { kind, limitMs }: { kind: K; limitMs: number },
) {
  if (node.status.state === 'down') throw new ClusterError('unavailable', `node ${hostnameOf(node)} is down`);
  const stream = await manager(context).openStream(node.id);
  const silent = () => new ClusterError('deadline', `node ${hostnameOf(node)} does not answer`);
  try {
    stream.send(question);
    return await deadline(context.clock, limitMs, answer(stream, kind), silent);
  } finally {
    stream.close();
  }
}
