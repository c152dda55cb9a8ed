/**
 * Checks the writes that wait beside their services: no task gets such code, and none is made
 * before its required migrations have completed.
 */
import type { Service, Task } from '../../src/model/objects.ts';
import type { ServiceSpec } from '../../src/model/spec.ts';
import { TaskState } from '../../src/model/task-state.ts';
import type { ChangeEvent, ClusterView } from '../../src/model/view.ts';
import type { World } from './world.ts';

const getImage = ({ TaskTemplate }: ServiceSpec) => TaskTemplate.ContainerSpec.Image;

export function checkWaitingWrites(world: World, events: readonly ChangeEvent[], view: ClusterView): void {
  for (const { table, before, after } of events) {
    if (table === 'task' && before === undefined) checkTask(world, after, view);
    if (table === 'service' && before?.next && !before.next.failure && after) checkTurn(world, before, after, view);
  }
}

function checkTask(world: World, task: Task, view: ClusterView): void {
  const service = view.get('service', task.serviceId);
  const { Image } = task.spec.ContainerSpec;
  if (service?.next?.spec === undefined || getImage(service.next.spec) !== Image) return;
  const revisions = [...view.list('revision')].filter(({ serviceId }) => serviceId === service.id);
  if (![service, ...revisions].some(({ spec }) => getImage(spec) === Image))
    world.violate({ invariant: 'ships', text: `${task.serviceName} gets a task with ${Image}, which is not written` });
}

function checkTurn(world: World, before: Service, after: Service, view: ClusterView): void {
  const { spec, after: awaited } = before.next;
  if (spec === undefined || getImage(spec) === getImage(before.spec) || getImage(spec) !== getImage(after.spec)) return;
  // A rollback waits for nothing, also if it asks for the same image.
  if (after.rollbackRevision !== before.rollbackRevision) return;
  const { Name, Labels } = after.spec;
  const isRequired = (name: string) =>
    Labels['tscluster.depends-on']?.includes(`${name}=service_completed_successfully`) &&
    !Labels['tscluster.depends-on.optional']?.includes(name);
  // Revision 0 stands for a migration that Docker's client was expected to send.
  for (const { name } of awaited.filter((one) => one.revision > 0 && isRequired(one.name)))
    if (!hasCompleted(view, name))
      world.violate({ invariant: 'ships', text: `${Name} gets ${getImage(spec)} before ${name} has completed` });
}

function hasCompleted(view: ClusterView, name: string): boolean {
  const job = view.serviceByName(name);
  const isProof = ({ status, spec }: Task) =>
    status.state === TaskState.complete && spec.ContainerSpec.Image === getImage(job.spec);
  return job !== undefined && [...view.tasksOfService(job.id)].some(isProof);
}
