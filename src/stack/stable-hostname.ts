/**
 * Some programs find their data by the hostname, which is new with each task unless the spec has
 * one. Pure.
 */

import { replicasOf } from '../model/defaults.ts';
import type { ServiceSpec } from '../model/spec.ts';
import { dataFolderOf } from '../model/volumes/data-folders.ts';

const labelCharsMax = 63;

/** Says what a new task would do to the data of this service. Undefined: nothing. */
export function describeHostnameRisk(spec: ServiceSpec): string | undefined {
  const { ContainerSpec, Networks = [] } = spec.TaskTemplate;
  const { Hostname, Command = [], Args = [] } = ContainerSpec;
  // On the host's network, a task has its host's name.
  if (Hostname || Networks.some(({ Target }) => Target === 'host')) return undefined;
  if (spec.Mode.Replicated === undefined || replicasOf(spec) > 1) return undefined;
  const database = dataFolderOf(spec.TaskTemplate)?.database;
  // RabbitMQ appends the hostname to a node's name that has none.
  if (database === 'RabbitMQ' && !findNodeNameSetting(spec)?.includes('@'))
    return 'RabbitMQ names its folder by the hostname, so it is empty after each restart or update';
  if (database === 'MongoDB' && [...Command, ...Args].some((word) => word.includes('--replSet')))
    return 'a replica set of MongoDB records the hostname unless it was given another name, and then does not serve after a restart or update';
  return undefined;
}

/**
 * Derives a hostname from a service's key. Stored data depends on the result, so it must never
 * change. Erlang would cut the name at a dot.
 */
export function deriveHostname(key: string): string {
  return key.replaceAll('.', '-').slice(0, labelCharsMax);
}

/**
 * Gives a new service that is at risk its hostname, which it then keeps. An existing one gets none,
 * since that would hide the data of its present task. Nor does one whose owner names the node.
 */
export function addStableHostname(key: string, spec: ServiceSpec, existing: ServiceSpec | undefined): ServiceSpec {
  const Hostname = deriveHostname(key);
  const isDue =
    existing === undefined
      ? describeHostnameRisk(spec) !== undefined && findNodeNameSetting(spec) === undefined
      : existing.TaskTemplate.ContainerSpec.Hostname === Hostname && mayRecordHostname(spec);
  if (!isDue) return spec;
  const ContainerSpec = { ...spec.TaskTemplate.ContainerSpec, Hostname };
  return { ...spec, TaskTemplate: { ...spec.TaskTemplate, ContainerSpec } };
}

/** Tells whether both mount the same volume or path at a database's folder. */
export function sharesDataFolder(one: ServiceSpec, other: ServiceSpec): boolean {
  const source = findDataSource(one);
  return source !== undefined && source === findDataSource(other);
}

function findNodeNameSetting({ TaskTemplate }: ServiceSpec): string | undefined {
  return TaskTemplate.ContainerSpec.Env?.find((one) => /^RABBITMQ_NODENAME=./.test(one));
}

function findDataSource({ TaskTemplate }: ServiceSpec): string | undefined {
  const target = dataFolderOf(TaskTemplate)?.target;
  return TaskTemplate.ContainerSpec.Mounts?.find(({ Target }) => Target === target)?.Source;
}

function mayRecordHostname({ TaskTemplate }: ServiceSpec): boolean {
  return ['RabbitMQ', 'MongoDB'].includes(dataFolderOf(TaskTemplate)?.database ?? '');
}
