/** A second host that runs the real agent under the identity of a node. */
import { createAgent } from '../../src/worker/agent/agent.ts';
import { MemoryTaskDisk } from '../../src/worker/agent/tasks/task-db.ts';
import { MemoryExecutor, memoryDescription } from '../../src/worker/executor/memory.ts';
import { createDialer } from './dialer.ts';
import { ProcessClock } from './process-clock.ts';
import type { World } from './world.ts';

/** Managers see the host's name as its address. */
export const cloneHost = 'copy';

export function bootClone(world: World, nodeId: string) {
  const { random } = world;
  const clock = new ProcessClock(world.clock, cloneHost, { skewMs: 0 });
  const executor = new MemoryExecutor({ clock, random, description: { ...memoryDescription, hostname: nodeId } });
  const agent = createAgent({
    nodeId,
    addr: world.leader().process.store.view.get('node', nodeId).status.addr,
    dialer: createDialer(world, clock, nodeId),
    managers: world.managers.map(({ name }) => ({ nodeId: name, addr: `${name}:2377` })),
    executor,
    db: new MemoryTaskDisk().open(),
    clock,
    random,
    log: world.logOf(cloneHost),
    onRole: () => {},
    onManagers: () => {},
    onRemoved: async () => {},
  });
  world.run(agent.start());
  return { agent, executor };
}
