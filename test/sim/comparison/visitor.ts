/**
 * Says what a visitor meets at the stack's domain and published port. It goes by what a node has
 * applied and by where the programs listen, and never reads a spec.
 */
import { findTarget, listBackends, type TaskRecord } from '../../../src/model/networks/network.ts';
import type { Rig } from '../releases/rig.ts';
import { type Answer, domain, publishedPort } from './list.ts';

export function visitAddresses(rig: Rig): Record<string, Answer> {
  const { sites, services } = rig.world.agents[0].executor.networks.state;
  const [route] = sites?.get(domain)?.routes ?? [];
  const isPublished = ({ published }) => published === publishedPort;
  const publisher = [...services.values()].find(({ ports }) => ports.some(isPublished));
  return {
    route: {
      ...visit(rig, route?.serviceId, ({ ownPorts }) => Object.values(ownPorts?.routes ?? {})[0]?.port ?? route.port),
      ...(route?.credentials !== undefined && { needsPassword: true }),
    },
    port: visit(rig, publisher?.id, (task) => findTarget(task, publisher.ports.find(isPublished))),
  };
}

function visit(rig: Rig, serviceId: string | undefined, findPort: (task: TaskRecord) => number): Answer {
  if (serviceId === undefined) return { isServed: false };
  const { agents } = rig.world;
  const key = rig.store.view.get('service', serviceId).spec.Name.replace('shop_', '');
  const answers = (task: TaskRecord): boolean => {
    const { executor, programs } = agents.find(({ name }) => name === task.nodeId);
    const isOpen = programs.check(executor.networks.gatewayOf(task.taskId), findPort(task)) === 'open';
    const spec = programs.starts.get(task.taskId)?.task.spec;
    return isOpen && rig.works(key, spec) && !spec.ContainerSpec.Image.startsWith('quits:');
  };
  const backends = listBackends(agents[0].executor.networks.state.tasks.values());
  return { key, isServed: backends.some((task) => task.serviceId === serviceId && answers(task)) };
}
