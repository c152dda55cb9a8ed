/** Names, labels and template variables of a task. Pure. */
import type { Node, NodeDescription, Task } from '../model/objects.ts';
import { type Original, originOf } from '../model/services/one-off.ts';
import type { Labels, TaskSpec } from '../model/spec.ts';
import { TaskState } from '../model/task-state.ts';
import type { TemplateContext } from '../model/values/template.ts';
import type { ClusterView } from '../model/view.ts';
import { slotOf } from './slot.ts';

type Named = Pick<Task, 'id' | 'serviceId' | 'serviceName' | 'serviceLabels' | 'slot' | 'pinned' | 'nodeId'>;

/** Docker's name of the container: `web.3.ID`, or `web.NODE.ID` for a global service. */
export function taskName(task: Pick<Named, 'id' | 'serviceName' | 'slot' | 'pinned' | 'nodeId'>): string {
  return `${task.serviceName}.${slotOf(task)}.${task.id}`;
}

/** Returns the task's name as people read it: `web.3`, or `web.HOSTNAME` for a global service. */
export function displayName(
  task: Pick<Named, 'serviceName' | 'slot' | 'pinned' | 'nodeId'>,
  node: Node | undefined,
): string {
  return `${task.serviceName}.${task.pinned === true && node !== undefined ? hostnameOf(node) : slotOf(task)}`;
}

/** Splits a slot's name such as `web.3`. This reverses `displayName` for a numbered slot. */
export function parseSlot(slot: string): { readonly service: string; readonly number: number } {
  const at = slot.lastIndexOf('.');
  return { service: slot.slice(0, at), number: Number(slot.slice(at + 1)) };
}

export function hostnameOf({ id, description }: Node): string {
  return description?.hostname || id;
}

/** Returns the hostname of the node with this id, or the id if the node was removed. */
export function getHostname(view: ClusterView, nodeId: string): string {
  const node = view.get('node', nodeId);
  return node === undefined ? nodeId : hostnameOf(node);
}

/**
 * Returns the task's error. If a node could not prepare the task, the text names that node, which
 * may be the cause.
 */
export function describeTaskError({ status: { state, err } }: Task, node: Node | undefined): string {
  const isUnprepared = state === TaskState.rejected || (state >= TaskState.assigned && state < TaskState.ready);
  return err !== '' && isUnprepared && node !== undefined ? `${err} (on node ${hostnameOf(node)})` : err;
}

/**
 * Returns how a printed command names a node: by its hostname, or by its id if the hostname would
 * mean another node too, or needs quotes.
 */
export function nodeReference(view: ClusterView, node: Node): string {
  const name = hostnameOf(node);
  const named = view.nodesByHostname(name);
  const isUnique = named.length === 1 && (view.get('node', name) ?? named[0])?.id === node.id;
  return isUnique && /^\w[\w.-]*$/.test(name) ? name : node.id;
}

/** Docker's labels of the container, and the user's. */
export function containerLabels(task: Named & { readonly spec: TaskSpec }): Labels {
  return {
    ...task.spec.ContainerSpec.Labels,
    'com.docker.swarm.node.id': task.nodeId,
    'com.docker.swarm.service.id': task.serviceId,
    'com.docker.swarm.service.name': task.serviceName,
    'com.docker.swarm.task': '',
    'com.docker.swarm.task.id': task.id,
    'com.docker.swarm.task.name': taskName(task),
  };
}

/** Returns the task's own service and slot or, for a one-off, those that it takes the place of. */
export function standsFor(task: Named): Original {
  const { serviceId, serviceName, serviceLabels } = task;
  return originOf(serviceLabels) ?? { serviceId, serviceName, serviceLabels, slot: slotOf(task) };
}

/** The variables available to the task's templates on this node. */
export function templateContext(
  task: Named,
  { hostname, platform }: Pick<NodeDescription, 'hostname' | 'platform'>,
): TemplateContext {
  const { serviceId, serviceName, serviceLabels, slot } = standsFor(task);
  return {
    Service: { ID: serviceId, Name: serviceName, Labels: serviceLabels },
    Node: {
      ID: task.nodeId,
      Hostname: hostname,
      Platform: { Architecture: platform.architecture, OS: platform.os },
    },
    Task: { ID: task.id, Name: taskName(task), Slot: `${slot}` },
  };
}

/** The attributes by which events of a task name its service and node. */
export function ownerAttributes(task: Named, node: Node | undefined): Record<string, string> {
  const attributes: Record<string, string> = { 'service.id': task.serviceId, 'service.name': task.serviceName };
  if (task.nodeId !== '') attributes['node.id'] = task.nodeId;
  if (node !== undefined) attributes['node.name'] = hostnameOf(node);
  return attributes;
}

/** Gives the hostname of a container whose spec has none. */
export function getDefaultHostname(taskId: string): string {
  return taskId.slice(0, 12);
}
