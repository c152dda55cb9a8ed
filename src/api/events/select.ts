/** Which events a client gets, and in which form. Pure. */
import { defined } from '../../lib/defined.ts';
import { type ClusterEvent, dockerEventTypes, type EventType, eventTypes } from '../../model/messages/event.ts';
import { shownImageName } from '../../model/values/image-reference.ts';
import type { ClusterView } from '../../model/view.ts';
import { containerId } from '../../tasks/container-id.ts';
import { containerLabels } from '../../tasks/name.ts';
import type { Filters } from '../filters.ts';

/** Docker knows these types, too, but a cluster has no events of them. */
const otherTypes = ['daemon', 'plugin'];
export const filterKeys = new Set([...eventTypes, ...otherTypes, 'type', 'event', 'scope', 'label']);

/** Returns the event as the client gets it, or undefined if the client does not get the event. */
export type Selector = (event: ClusterEvent) => ClusterEvent | undefined;

export function selector(filters: Filters, isReadOnly: boolean, view: Pick<ClusterView, 'get'>): Selector {
  if (otherTypes.some((type) => filters.has(type))) return () => undefined;
  // As in Docker, `image` also selects the containers of that image.
  const objects = eventTypes.filter((type) => type !== 'image' && filters.has(type));
  const types = new Set(filters.has('type') ? filters.get('type') : [...dockerEventTypes, ...objects]);
  if (isReadOnly) types.delete('access');
  const wantsTasks = types.has('task') && !filters.has('container');
  return (stored) => {
    const whole = stored.type === 'task' && !wantsTasks ? containerEvent(stored) : stored;
    if (whole === undefined || !types.has(whole.type)) return undefined;
    if (whole.action === 'gap') return whole; // any filter might have matched the missing events
    // The event is redacted before the filters apply. Otherwise a filter could confirm a guess of
    // the hidden text.
    const event = withContainer(isReadOnly ? redacted(whole) : whole, view);
    return matches(event, filters) && objects.every((type) => concerns(event, type, filters)) ? event : undefined;
  };
}

/**
 * Converts a task's event to a container's `start` or `die`, because Docker's clients know no task
 * events. `docker stats` adds and removes its rows on these two events.
 */
function containerEvent({ id, at, attributes }: ClusterEvent): ClusterEvent | undefined {
  const { 'state.old': from, 'state.new': to, name, by, exitCode } = attributes;
  if (to !== 'running' && from !== 'running' && exitCode === undefined) return undefined;
  const owners = Object.fromEntries(Object.entries(attributes).filter(([key]) => /^(service|node)\./.test(key)));
  return {
    type: 'container',
    action: to === 'running' ? 'start' : 'die',
    id: containerId(id),
    at,
    attributes: { ...owners, 'task.id': id, ...defined({ name, by, exitCode }) },
  };
}

/**
 * Adds the container's labels and image to its event, as Docker does. They come from the task,
 * because the event log keeps neither.
 */
function withContainer(event: ClusterEvent, view: Pick<ClusterView, 'get'>): ClusterEvent {
  const task = event.type === 'container' ? view.get('task', event.attributes['task.id'] ?? '') : undefined;
  if (task === undefined) return event;
  const image = task.spec.ContainerSpec.Image;
  return { ...event, attributes: { ...containerLabels(task), image, ...event.attributes } };
}

/**
 * Removes command lines and the names of accesses from an event. A command line may hold a
 * password, and read-only access may not list accesses.
 */
function redacted(event: ClusterEvent): ClusterEvent {
  const isAccess = event.attributes['by']?.startsWith('access:') === true;
  return { ...event, action: verbOf(event), attributes: { ...event.attributes, ...(isAccess && { by: 'access' }) } };
}

/** Returns the action without its details: `exec_start` for `exec_start: sh`. */
function verbOf({ action }: ClusterEvent): string {
  return action.split(':', 1)[0] ?? '';
}

function scopeOf({ type }: ClusterEvent): string {
  return type === 'container' ? 'local' : 'swarm';
}

function matches(event: ClusterEvent, filters: Filters): boolean {
  return (
    filters.any('event', (wanted) => wanted === event.action || wanted === verbOf(event)) &&
    filters.exact('scope', scopeOf(event)) &&
    filters.any('image', (wanted) => imageNames(event).includes(wanted)) &&
    filters.labels('label', event.attributes)
  );
}

/**
 * Lists the names by which a filter may mean the event's image: as the spec has it, without the
 * digest, and without digest and tag.
 */
function imageNames({ type, attributes }: ClusterEvent): readonly string[] {
  const image = attributes[type === 'image' ? 'name' : 'image'];
  if (!image) return [];
  const { repository, tag } = shownImageName(image);
  return [image, repository, ...(tag === undefined ? [] : [`${repository}:${tag}`])];
}

/**
 * Whether the event is about an object that the filter for `type` names. Events of tasks and
 * containers also match filters for their service and node.
 */
function concerns(event: ClusterEvent, type: EventType, filters: Filters): boolean {
  const { attributes } = event;
  const isOwn = type === event.type;
  const id = isOwn ? event.id : attributes[`${type}.id`];
  const name = attributes[isOwn || (type === 'task' && id !== undefined) ? 'name' : `${type}.name`];
  const fullName = type === 'container' && isOwn ? `${name}.${attributes['task.id']}` : name;
  const isShortId = (wanted: string) => wanted.length >= 12 && id?.startsWith(wanted) === true;
  return filters.any(type, (wanted) => [id, name, fullName].includes(wanted) || isShortId(wanted));
}

/** Renders an event as one line in Docker's form. */
export function render(event: ClusterEvent): string {
  const { type, action, id, at, attributes } = event;
  const json = JSON.stringify({
    ...(type === 'container' && { status: action, id }), // older clients read these fields
    Type: type,
    Action: action,
    Actor: { ID: id, Attributes: attributes },
    scope: scopeOf(event),
    time: Math.floor(at / 1000),
  });
  // `timeNano` is appended as text, because it is beyond the integers of a double.
  return `${json.slice(0, -1)},"timeNano":${BigInt(Math.floor(at)) * 1_000_000n}}\n`;
}
