/** A running container behind a {@link FakeNode}: real agent code on an in-memory executor. */
import { ByteStream, type Frame } from '../../lib/byte-stream.ts';
import { silentLog } from '../../lib/log.ts';
import { realClock, realRandom } from '../../lib/real.ts';
import { memoryDuplex } from '../../lib/testing/memory-duplex.ts';
import type { FromNode, NodeStream, ToNode } from '../../model/messages/node-stream.ts';
import type { Peer } from '../../rpc/port.ts';
import { ManagerStreams } from '../../worker/agent/manager-streams.ts';
import { MemoryExecutor } from '../../worker/executor/memory.ts';
import { assignedTask } from '../../worker/testing/tasks.ts';
import type { TestApi } from './fake-node.ts';

export const taskId = 'ik2gw0gkkjfg3zbo7s6jqr9wt';

/** Creates a service `web`, and starts its only container. */
export async function runContainer(api: TestApi): Promise<MemoryExecutor> {
  const serviceId = await api.service({ Name: 'web', TaskTemplate: { ContainerSpec: { Image: 'busybox' } } });
  await api.node.addTask(taskId, serviceId);
  const executor = new MemoryExecutor({ clock: realClock, random: realRandom });
  const controller = executor.controller(assignedTask(taskId), { secret: () => undefined, config: () => undefined });
  const { signal } = new AbortController();
  await controller.prepare(signal);
  await controller.start(signal);
  const ends: unknown[] = [];
  const dialer = { dial: () => ({ openStream: () => ends.pop(), close: () => {} }) as unknown as Peer };
  const node = new ManagerStreams({ executor, dialer, clock: realClock, log: silentLog });
  api.node.openStream = async () => {
    const { left, right } = memoryDuplex<Frame<FromNode>, Frame<ToNode>>(realClock);
    ends.push(left);
    void node.open('id', 'm1');
    const stream: NodeStream = new ByteStream(right);
    const { value: hello } = await stream.messages().next();
    if (hello?.kind === 'hello' && hello.refusal !== undefined) throw new Error(hello.refusal);
    return stream;
  };
  return executor;
}
