/** The questions of the leader's checks, which go on without the answer of a silent node. */

import { type Clock, deadline } from '../lib/clock.ts';
import { ClusterError } from '../lib/errors.ts';
import { pollUntil } from '../lib/poll.ts';
import { Semaphore } from '../lib/semaphore.ts';
import type { FromNode, NodeStream, ToNode } from '../model/messages/node-stream.ts';
import type { PortFinding, PortQuestion } from '../model/messages/ports.ts';
import { proxyNodes } from '../model/routes/routing.ts';
import type { ClusterView } from '../model/view.ts';

export interface CheckOptions {
  readonly view: ClusterView;
  readonly clock: Clock;
  readonly open: (nodeId: string) => Promise<NodeStream>;
}

/** A node's own test connection takes up to 1.5 s. */
const answerLimitMs = 3_000;
const againMs = 250;
const askedNodesMax = 32;

/**
 * Repeats `ask` while it gives undefined, because a node that has lost its session may have a new
 * one in a moment. A node that is down is asked once. Errors: those of `ask`.
 */
export async function askUntilAnswered<T>(
  { view, clock }: Omit<CheckOptions, 'open'>,
  { nodeId, limitMs }: { readonly nodeId: string; readonly limitMs: number },
  ask: () => Promise<T | undefined>,
): Promise<T | 'silent'> {
  let answer: T | undefined;
  const asking = pollUntil(clock, { limitMs: limitMs - againMs, everyMs: againMs }, async () => {
    answer = await ask();
    return answer !== undefined || (view.get('node', nodeId)?.status.state ?? 'down') === 'down';
  });
  const late = new Error('late');
  await deadline(clock, limitMs, asking, () => late).catch((error: unknown) => {
    if (error !== late) throw error;
  });
  return answer ?? 'silent';
}

function query(options: CheckOptions, nodeId: string, question: ToNode): Promise<FromNode | 'silent'> {
  const silent = (): Error => new ClusterError('deadline', 'a node does not answer');
  const ask = async (): Promise<FromNode | undefined> => {
    const stream = await options.open(nodeId);
    try {
      stream.send(question);
      const answer = await deadline(options.clock, answerLimitMs, stream.messages().next(), silent);
      return answer.done === true ? undefined : answer.value;
    } finally {
      stream.close();
    }
  };
  return askUntilAnswered(options, { nodeId, limitMs: answerLimitMs }, () => ask().catch(() => undefined));
}

/** Asks a node whether a task accepts connections. Undefined: the node says that it cannot tell. */
export async function examinePort(
  options: CheckOptions,
  nodeId: string,
  question: PortQuestion,
): Promise<PortFinding | 'silent' | undefined> {
  const answer = await query(options, nodeId, { kind: 'queryPorts', tasks: [question] });
  if (answer === 'silent') return answer;
  return answer.kind === 'ports' ? answer.findings.find(({ taskId }) => taskId === question.taskId) : undefined;
}

/**
 * Returns the addresses of the routes of which some proxy reaches no task. A silent proxy must not
 * fail a deploy, so it adds none. The command asks the proxies too, and names it.
 */
export async function findUnreachedRoutes(options: CheckOptions): Promise<ReadonlySet<string>> {
  const addresses = new Set<string>();
  const turns = new Semaphore(askedNodesMax);
  const ask = async (nodeId: string): Promise<void> => {
    const answer = await query(options, nodeId, { kind: 'queryAnswers' });
    if (answer === 'silent' || answer.kind !== 'answers') return;
    for (const [address, count] of Object.entries(answer.accepting ?? {})) if (count === 0) addresses.add(address);
  };
  const nodes = proxyNodes(options.view).filter(({ status }) => status.state !== 'down');
  const all = Promise.all(nodes.map(({ id }) => turns.run(() => ask(id))));
  await deadline(options.clock, answerLimitMs, all, () => new Error('late')).catch(() => {});
  return new Set(addresses);
}
