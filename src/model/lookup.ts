/**
 * Finds the object that a user names: by full id, then by exact name (hostname for nodes, `web.2`
 * for tasks), then by unique id prefix.
 */

import { ClusterError, invalid } from '../lib/errors.ts';
import type { Config, Network, Node, Secret, Service, Task } from './objects.ts';
import { isRemovedFile } from './services/file-versions.ts';
import { stackLabel } from './services/labels.ts';
import { TaskState } from './task-state.ts';
import type { ClusterView } from './view.ts';

export interface NamedTables {
  readonly node: Node;
  readonly service: Service;
  readonly task: Task;
  readonly secret: Secret;
  readonly config: Config;
  readonly network: Network;
}

const matchesMax = 100;
const shownMax = 5;

/**
 * Finds the object that a user's reference names. Throws `not_found` (`service nope not found`) or
 * `invalid` (`service a is ambiguous (2 matches found)`).
 */
export function lookup<T extends keyof NamedTables>(view: ClusterView, table: T, reference: string): NamedTables[T] {
  const found = find(view, table, reference);
  if (found !== undefined) return found;
  const meant = table === 'service' || table === 'task' ? namesInStacks(view, reference) : [];
  const details = meant.length === 0 ? {} : { meant: meant.slice(0, shownMax) };
  throw new ClusterError('not_found', `${table} ${reference} not found${hintOf(meant)}`, { details });
}

/**
 * Returns a hint at the full name that the user may have meant: `app_api` or `app_api.1` for a
 * stack file's `api` or `api.1`. An alias, which is what `container_name` gives, gets a hint too.
 * Returns '' if nothing matches.
 */
export function stackHint(view: ClusterView, reference: string): string {
  return hintOf(namesInStacks(view, reference), matchesMax);
}

function namesInStacks(view: ClusterView, reference: string): readonly string[] {
  const [key = ''] = reference.split('.');
  return [...view.list('service')].flatMap(({ spec: { Name, Labels, TaskTemplate } }) => {
    const aliases = (TaskTemplate.Networks ?? []).flatMap(({ Aliases = [] }) => Aliases);
    if (aliases.includes(reference) && Name !== reference) return Name;
    if (Name === key) return [];
    const isMeant = Name === `${Labels[stackLabel]}_${key}` || aliases.includes(key);
    return isMeant ? Name + reference.slice(key.length) : [];
  });
}

/** Returns a hint at the full name of a stack's volume, such as `app_data` for `data`, or ''. */
export function stackVolumeHint(view: ClusterView, name: string): string {
  const meant = [...view.list('service')].flatMap(({ spec: { Labels, TaskTemplate } }) => {
    const full = `${Labels[stackLabel]}_${name}`;
    return TaskTemplate.ContainerSpec.Mounts?.some(({ Source }) => Source === full) ? full : [];
  });
  return hintOf([...new Set(meant)]);
}

export function hintOf(meant: readonly string[], countMax = shownMax): string {
  return meant.length === 0 ? '' : `: did you mean ${meant.slice(0, countMax).join(' or ')}?`;
}

/** Like `lookup`, but returns undefined when nothing is found. */
export function find<T extends keyof NamedTables>(
  view: ClusterView,
  table: T,
  reference: string,
): NamedTables[T] | undefined {
  if (reference === '') return undefined;
  const byId = view.get(table, reference) as NamedTables[T] | undefined;
  if (byId !== undefined && !isRemovedFile(byId)) return byId;
  const named = byName[table](view, reference);
  if (named.length > 1)
    throw ambiguous(
      view,
      table,
      reference,
      named.map(({ id }) => id),
    );
  if (named[0] !== undefined) return named[0];
  const ids = view.idsByPrefix(table, reference, matchesMax).filter((id) => !isRemovedFile(view.get(table, id)));
  if (ids.length > 1) throw ambiguous(view, table, reference, ids);
  const id = ids[0];
  return id === undefined ? undefined : (view.get(table, id) as NamedTables[T] | undefined);
}

function ambiguous(view: ClusterView, table: string, reference: string, ids: readonly string[]): ClusterError {
  const shown = ids
    .slice(0, shownMax)
    .map((id) => (table === 'node' ? `${id} (${view.get('node', id)?.status.state})` : id));
  return invalid(
    `${table} ${reference} is ambiguous (${ids.length} matches found): use an id, such as ${shown.join(' or ')}`,
  );
}

const byName: { readonly [T in keyof NamedTables]: (view: ClusterView, name: string) => readonly NamedTables[T][] } = {
  node: (view, name) => view.nodesByHostname(name),
  service: (view, name) => exactly(view.serviceByName(name), name),
  secret: (view, name) => exactly(view.secretByName(name), name),
  config: (view, name) => exactly(view.configByName(name), name),
  network: (view, name) => exactly(view.networkByName(name), name),
  task: taskByName,
};

/**
 * Finds a task by its name. `web.2.ID` names one task. `web.2` and `web.HOSTNAME` name the slot's
 * running task, or else its newest.
 */
function taskByName(view: ClusterView, name: string): readonly Task[] {
  const [, serviceName = '', slot = ''] = /^([^.]+)\.(.+)$/.exec(name) ?? [];
  const [service] = exactly(view.serviceByName(serviceName), serviceName);
  const slotsOf = ({ pinned, slot: number, nodeId }: Task) =>
    pinned === true ? [nodeId, view.get('node', nodeId)?.description?.hostname] : [String(number)];
  const tasks = [...view.tasksOfService(service?.id ?? '')].filter((task) =>
    slotsOf(task).some((own) => slot === own || slot === `${own}.${task.id}`),
  );
  const isRunning = ({ desired, status }: Task) => desired === TaskState.running && status.state === TaskState.running;
  const found = tasks.findLast(isRunning) ?? tasks.at(-1);
  return found === undefined ? [] : [found];
}

/**
 * Keeps the object only if its name matches exactly. The store's name index ignores case, but
 * references do not.
 */
function exactly<O extends { readonly spec: { readonly Name: string } }>(
  object: O | undefined,
  name: string,
): readonly O[] {
  return object !== undefined && object.spec.Name === name ? [object] : [];
}
