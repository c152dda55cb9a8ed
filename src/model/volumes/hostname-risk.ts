/**
 * Some programs find their data by the hostname, which is new with each task unless the spec has
 * one. Pure.
 */

import { replicasOf } from '../defaults.ts';
import type { ServiceSpec } from '../spec.ts';
import { dataFolderOf } from './data-folders.ts';
import { databases } from './databases.ts';

/**
 * Says what a new task's hostname would do to the data of this service, or returns undefined if it
 * does no harm.
 */
export function describeHostnameRisk(spec: ServiceSpec): string | undefined {
  const { ContainerSpec, Networks = [] } = spec.TaskTemplate;
  const { Hostname, Command = [], Args = [] } = ContainerSpec;
  // On the host's network, a task has its host's name.
  if (Hostname || Networks.some(({ Target }) => Target === 'host')) return undefined;
  if (spec.Mode.Replicated === undefined || replicasOf(spec) > 1) return undefined;
  const database = dataFolderOf(spec)?.database;
  // RabbitMQ appends the hostname to a node's name that has none.
  if (database === databases.rabbitmq && !findNodeNameSetting(spec)?.includes('@'))
    return 'RabbitMQ names its folder by the hostname, so it is empty after each restart or update';
  if (database === databases.mongo && [...Command, ...Args].some((word) => word.includes('--replSet')))
    return 'a replica set of MongoDB records the hostname unless it was given another name, and then does not serve after a restart or update';
  return undefined;
}

/** Finds the variable with which the owner of a RabbitMQ names its node. */
export function findNodeNameSetting({ TaskTemplate }: ServiceSpec): string | undefined {
  return TaskTemplate.ContainerSpec.Env?.find((one) => /^RABBITMQ_NODENAME=./.test(one));
}
