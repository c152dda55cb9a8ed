/**
 * Finds the container that a user names. Each task has one container, so this finds its task. Pure.
 */
import { ClusterError } from '../../lib/errors.ts';
import { stackHint } from '../../model/lookup.ts';
import type { Service, Task } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { containerId, taskIdRange } from '../../tasks/container-id.ts';
import { hostnameOf, taskName } from '../../tasks/name.ts';
import { isHealthyOn } from '../../tasks/serving.ts';
import { slotOf } from '../../tasks/slot.ts';
import { hasContainer } from '../../tasks/task.ts';

/**
 * Finds the task of a container. `reference` may be the id of the container or of its task,
 * `web.2.TASKID`, `web.2`, `web.HOSTNAME`, `web` for one of the service's containers, or an id
 * prefix. Errors: `not_found`, with Docker's message.
 */
export function findContainer(view: ClusterView, reference: string): Task {
  const name = reference.replace(/^\//, '');
  const task = taskById(view, name) ?? taskByName(view, name) ?? taskByPrefix(view, name);
  if (task === undefined)
    throw new ClusterError('not_found', `No such container: ${reference}${stackHint(view, name)}`);
  return task;
}

/** Finds a service by its id or its exact name. */
export function serviceNamed(view: ClusterView, name: string): Service | undefined {
  const byName = view.serviceByName(name);
  return view.get('service', name) ?? (byName?.spec.Name === name ? byName : undefined);
}

function taskById(view: ClusterView, id: string): Task | undefined {
  const [ofContainer] = id.length === containerId('').length ? (taskIdRange(id) ?? []) : [];
  return existing(view.get('task', ofContainer ?? id));
}

function existing(task: Task | undefined): Task | undefined {
  return task !== undefined && hasContainer(task) ? task : undefined;
}

/**
 * Finds a task by its full name, its slot's name or its service's name. If several tasks match, the
 * newest running one wins, else the newest.
 */
function taskByName(view: ClusterView, name: string): Task | undefined {
  const whole = existing(view.get('task', name.slice(name.lastIndexOf('.') + 1)));
  if (whole !== undefined && taskName(whole) === name) return whole;
  const [, serviceName = '', slot] = /^([^.]+)(?:\.(.+))?$/.exec(name) ?? [];
  const service = serviceNamed(view, serviceName);
  if (service === undefined) return undefined;
  const nodeOf = (task: Task) => view.get('node', task.nodeId);
  const isMeant = (task: Task) => {
    const node = nodeOf(task);
    const names = [String(slotOf(task)), ...(task.pinned === true && node !== undefined ? [hostnameOf(node)] : [])];
    return hasContainer(task) && (slot === undefined || names.includes(slot));
  };
  const tasks = [...view.tasksOfService(service.id)].filter(isMeant);
  return tasks.findLast((task) => isHealthyOn(task, nodeOf(task))) ?? tasks.at(-1);
}

function taskByPrefix(view: ClusterView, prefix: string): Task | undefined {
  if (prefix === '') return undefined;
  const [first = '', last = ''] = taskIdRange(prefix) ?? [];
  const found: Task[] = [];
  for (const task of view.list('task')) {
    const isMeant = task.id.startsWith(prefix) || (task.id >= first && task.id <= last);
    if (isMeant && hasContainer(task)) found.push(task);
  }
  // The kind is not `invalid`, because `docker inspect` would then not try other objects.
  if (found.length > 1) throw new ClusterError('not_found', `Multiple IDs found with provided prefix: ${prefix}`);
  return found[0];
}
