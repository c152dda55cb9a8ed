/**
 * Whether updates and rollbacks start the new task first. A site does so by default. That default
 * is never stored, so it ends when the site gets a volume, for example. Pure.
 */
import { defaultUpdateConfig, type EffectiveUpdateConfig } from '../defaults.ts';
import { listRoutedPorts } from '../routes/routing.ts';
import { ownLabels } from '../services/labels.ts';
import type { UpdateOrder } from '../services/service.ts';
import type { ServiceSpec, UpdateConfig } from '../spec.ts';
import { safeUpdateConfig } from '../volumes/data-folders.ts';
import { mustRunAlone } from './interruption.ts';

/**
 * Whether the service has a route, and a second task is sure to do no harm. Many devices open only
 * once.
 */
export function startsFirstByDefault(spec: ServiceSpec): boolean {
  return listRoutedPorts(spec).length > 0 && !mustRunAlone(spec) && !hasDevices(spec);
}

/**
 * Whether an old task stops first if its successor fits only in its place. Waiting for room, as a
 * written `start-first` does, would fail a site that reserves over half of its only node.
 */
export function goesByRoom(spec: ServiceSpec, isRollback = false): boolean {
  const { NanoCPUs, MemoryBytes } = spec.TaskTemplate.Resources?.Reservations ?? {};
  if (spec.UpdateConfig?.Order || (isRollback && spec.RollbackConfig?.Order)) return false;
  return Boolean(NanoCPUs || MemoryBytes) && startsFirstByDefault(spec);
}

/** GPUs are reserved as generic resources. */
function hasDevices({ Labels, TaskTemplate }: ServiceSpec): boolean {
  const { devices, deviceRules, privileged } = ownLabels;
  const { GenericResources = [] } = TaskTemplate.Resources?.Reservations ?? {};
  const lists = [devices.read(Labels), deviceRules.read(Labels), GenericResources];
  return lists.some(({ length }) => length > 0) || privileged.read(Labels);
}

/** Returns the settings with `order`, unless they name one. Docker's clients send '' for none. */
function withOrder(config: UpdateConfig | undefined, order: string): UpdateConfig {
  return { Parallelism: defaultUpdateConfig.Parallelism, ...config, Order: config?.Order || order };
}

/** Returns the settings by which an update to this spec replaces tasks. */
export function readUpdateConfig(spec: ServiceSpec): EffectiveUpdateConfig {
  const order = startsFirstByDefault(spec) ? 'start-first' : 'stop-first';
  return safeUpdateConfig(spec, withOrder(spec.UpdateConfig, order));
}

/**
 * Returns the settings by which a rollback to this spec replaces tasks. `inherited`: the order that
 * it takes from the updates.
 */
export function readRollbackConfig(spec: ServiceSpec, inherited: UpdateOrder = 'stop-first'): EffectiveUpdateConfig {
  return safeUpdateConfig(spec, withOrder(spec.RollbackConfig, inherited));
}

/** Whether a rollback takes the order start-first from the updates, provided that there is room. */
export function inheritsStartFirst(from: ServiceSpec, to: ServiceSpec): boolean {
  const hasOwnOrder = startsFirstByDefault(to) ? Boolean(to.RollbackConfig?.Order) : to.RollbackConfig !== undefined;
  if (hasOwnOrder || from.RollbackConfig?.Order === 'stop-first') return false;
  return [from, to].every((spec) => readUpdateConfig(spec).order === 'start-first');
}

/** Returns the spec with both default orders written out, in order to show it. */
export function withDefaultOrders(spec: ServiceSpec): ServiceSpec {
  const isSite = startsFirstByDefault(spec);
  const inherits = isSite && inheritsStartFirst(spec, spec);
  return {
    ...spec,
    UpdateConfig: withOrder(spec.UpdateConfig, isSite ? 'start-first' : 'stop-first'),
    RollbackConfig: withOrder(spec.RollbackConfig, inherits ? 'start-first' : 'stop-first'),
  };
}

/**
 * Returns the spec with its orders as a comparison needs them. An order that goes by room differs
 * from both that a spec can name, so writing either one is a change.
 */
export function withComparedOrders(spec: ServiceSpec): ServiceSpec {
  if (!goesByRoom(spec)) return withDefaultOrders(spec);
  const order = 'start-first if it fits';
  return {
    ...spec,
    UpdateConfig: withOrder(spec.UpdateConfig, order),
    RollbackConfig: withOrder(spec.RollbackConfig, order),
  };
}
