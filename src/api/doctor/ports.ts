/** Asks nodes whether published ports lead to the programs in the containers. */
import { deadline } from '../../lib/clock.ts';
import { Semaphore } from '../../lib/semaphore.ts';
import { type PortFinding, type PortQuestion, portQuestionsMax } from '../../model/messages/ports.ts';
import type { Node, Service } from '../../model/objects.ts';
import type { Problem } from '../../model/problem.ts';
import { findWrongPorts, listPortQuestions } from '../../problems/published-ports.ts';
import { askedNodesMax, askNodes } from '../ask-nodes.ts';
import { type ApiContext, manager } from '../context.ts';

/** The answers only give advice, so no command waits long for a silent node. */
const limitMs = 2_000;

/** Returns the advice on the published ports of these services, as their nodes find them now. */
export async function adviseOnPorts(context: ApiContext, services: readonly Service[]): Promise<readonly Problem[]> {
  const findings = await examinePorts(context, services);
  return services.flatMap((service) => findWrongPorts(manager(context).view, service, findings));
}

/** Returns the nodes' findings by task. A node that is silent adds none. */
export async function examinePorts(
  context: ApiContext,
  services: readonly Service[],
): Promise<ReadonlyMap<string, PortFinding>> {
  const { view } = manager(context);
  const questions = services.flatMap((service) => listPortQuestions(view, service));
  const turns = new Semaphore(askedNodesMax);
  const answers = [...Map.groupBy(questions, ({ nodeId }) => nodeId)].map(async ([nodeId, ofNode]) => {
    const node = view.get('node', nodeId);
    const tasks = ofNode.slice(0, portQuestionsMax).map(({ taskId, ports }) => ({ taskId, ports }));
    return node === undefined ? [] : turns.run(() => askNode(context, node, tasks));
  });
  return new Map((await Promise.all(answers)).flat().map((finding) => [finding.taskId, finding]));
}

async function askNode(
  context: ApiContext,
  node: Node,
  tasks: readonly PortQuestion[],
): Promise<readonly PortFinding[]> {
  const asking = askNodes(context, [node], () => ({ kind: 'queryPorts', tasks }), 'ports', limitMs);
  // The limit of `askNodes` begins only once the node has opened a stream.
  const answer = await deadline(context.clock, limitMs, asking, () => new Error('silent')).catch(() => undefined);
  // A node's findings count only for the tasks that the node was asked about.
  return (answer?.replies.get(node)?.findings ?? []).filter(({ taskId }) => tasks.some((one) => one.taskId === taskId));
}
