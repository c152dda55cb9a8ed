/** Results of health checks stay on the node: in the store, each would be a write of Raft. */
import { deadline } from '../../lib/clock.ts';
import type { HealthLog } from '../../model/messages/node-stream.ts';
import type { Task } from '../../model/objects.ts';
import { type ApiContext, manager } from '../context.ts';
import { answer } from './node.ts';

/** `inspect` must work while a node is away. */
const healthLimitMs = 2_000;

/** Undefined: the container has no health check, or its node does not say so in time. */
export async function healthLogOf(context: ApiContext, task: Task): Promise<HealthLog | undefined> {
  const backend = manager(context);
  const isOff = task.spec.ContainerSpec.Healthcheck?.Test?.[0] === 'NONE';
  if (isOff || backend.view.get('node', task.nodeId)?.status.state === 'down') return undefined;
  const opened = backend.openStream(task.nodeId);
  const asked = opened.then((stream) => {
    stream.send({ kind: 'queryHealth', taskId: task.id });
    return answer(stream, 'health');
  });
  try {
    return (await deadline(context.clock, healthLimitMs, asked, () => new Error('the node is silent'))).log;
  } catch {
    return undefined;
  } finally {
    opened.then((stream) => stream.close()).catch(() => {}); // it may never open
  }
}
