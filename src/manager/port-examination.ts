/** Asks a node whether a task accepts connections, for the check of a write. */

import { type Clock, deadline } from '../lib/clock.ts';
import { ClusterError } from '../lib/errors.ts';
import type { NodeStream } from '../model/messages/node-stream.ts';
import type { PortFinding, PortQuestion } from '../model/messages/ports.ts';

/** A node's own test connection takes up to 1.5 s. */
const answerLimitMs = 3_000;

/** Returns the node's finding. Undefined: it cannot tell, or does not answer in time. */
export function examinePort(
  clock: Clock,
  opening: Promise<NodeStream>,
  question: PortQuestion,
): Promise<PortFinding | undefined> {
  const silent = (): Error => new ClusterError('deadline', 'a node does not answer');
  const ask = async (): Promise<PortFinding | undefined> => {
    const stream = await opening;
    try {
      stream.send({ kind: 'queryPorts', tasks: [question] });
      const answer = await deadline(clock, answerLimitMs, stream.messages().next(), silent);
      if (answer.done === true || answer.value.kind !== 'ports') return undefined;
      return answer.value.findings.find(({ taskId }) => taskId === question.taskId);
    } finally {
      stream.close();
    }
  };
  return deadline(clock, answerLimitMs, ask(), silent).catch(() => undefined);
}
