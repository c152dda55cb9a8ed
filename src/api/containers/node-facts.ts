/**
 * What only a container's node knows: the results of its health checks, and what its image sets.
 * The store does not keep these facts, because each result would cost a Raft write.
 */
import { deadline } from '../../lib/clock.ts';
import type { Task } from '../../model/objects.ts';
import { type ApiContext, manager } from '../context.ts';
import type { ContainerFacts } from './convert.ts';
import { answer } from './node.ts';

/** The wait for the node is short, because `inspect` must work while a node is away. */
const limitMs = 2_000;

/**
 * Asks the container's node for its facts. The result is empty if the node does not answer in time.
 */
export async function askContainerNode(context: ApiContext, task: Task, withImage = false): Promise<ContainerFacts> {
  const backend = manager(context);
  const isOff = task.spec.ContainerSpec.Healthcheck?.Test?.[0] === 'NONE';
  if ((isOff && !withImage) || backend.view.get('node', task.nodeId)?.status.state === 'down') return {};
  const opened = backend.openStream(task.nodeId);
  const asked = opened.then((stream) => {
    stream.send({ kind: 'queryHealth', taskId: task.id, ...(withImage && { withImage }) });
    return answer(stream, 'health');
  });
  try {
    const { log, image } = await deadline(context.clock, limitMs, asked, () => new Error('the node is silent'));
    return { log, image: withImage ? image : undefined };
  } catch {
    return {};
  } finally {
    opened.then((stream) => stream.close()).catch(() => {}); // the stream may never open
  }
}
