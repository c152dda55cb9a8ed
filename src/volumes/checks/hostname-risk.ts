/**
 * Some programs find their data by the hostname, which is new with each task unless the spec has
 * one. So their specs get one. Pure.
 */

import { replicasOf } from '../../model/defaults.ts';
import { scaleToMax } from '../../model/schedules/autoscale.ts';
import { stackLabel } from '../../model/services/labels.ts';
import type { ServiceSpec, TaskSpec } from '../../model/spec.ts';
import { dataFolderOf } from '../../model/volumes/data-folders.ts';
import { databaseOf, readVariable } from '../../model/volumes/database-servers.ts';
import { type Database, databases } from '../../model/volumes/databases.ts';

/**
 * Says what a new task's hostname would do to the data of this service, or returns undefined if it
 * does no harm.
 */
export function describeHostnameRisk(spec: ServiceSpec): string | undefined {
  const hasOneReplica = spec.Mode.Replicated !== undefined && replicasOf(scaleToMax(spec)) <= 1;
  return hasOneReplica && !spec.TaskTemplate.ContainerSpec.Hostname ? describeHostnameUse(spec) : undefined;
}

function describeHostnameUse(spec: ServiceSpec): string | undefined {
  const { ContainerSpec, Networks = [] } = spec.TaskTemplate;
  const { Command = [], Args = [] } = ContainerSpec;
  // On the host's network, a task has its host's name.
  if (Networks.some(({ Target }) => Target === 'host')) return undefined;
  const database = findDatabase(spec);
  // RabbitMQ appends the hostname to a node's name that has none.
  if (database === databases.rabbitmq && !readVariable(ContainerSpec, 'RABBITMQ_NODENAME')?.includes('@'))
    return 'RabbitMQ names its folder by the hostname, so it is empty after each restart or update';
  if (database === databases.mongo && [...Command, ...Args].some((word) => word.includes('--replSet')))
    return 'a replica set of MongoDB records the hostname unless it was given another name, and then does not serve after a restart or update';
  return undefined;
}

/** A server without a mount counts too, because the anonymous volume of its image is kept. */
function findDatabase(spec: ServiceSpec): Database | undefined {
  return (databaseOf(spec) ?? dataFolderOf(spec))?.database;
}

/**
 * Derives a hostname from a service's name, without that of its stack. Stored data depends on the
 * result, so it must never change.
 */
function deriveHostname({ Name, Labels }: ServiceSpec): string {
  const prefix = `${Labels[stackLabel] ?? ''}_`;
  return Name.startsWith(prefix) ? Name.slice(prefix.length) : Name;
}

/**
 * Gives a service whose data depends on its hostname a lasting one, and keeps that in later
 * updates. The leader does so for every client. A deploy does the same, so that it compares and
 * awaits the spec that will be stored.
 */
export function addStableHostname(spec: ServiceSpec, before: ServiceSpec | undefined): ServiceSpec {
  const hostname = spec.TaskTemplate.ContainerSpec.Hostname ? undefined : chooseHostname(spec, before);
  return hostname === undefined ? spec : { ...spec, TaskTemplate: withHostname(spec.TaskTemplate, hostname) };
}

function chooseHostname(spec: ServiceSpec, before: ServiceSpec | undefined): string | undefined {
  const present = before?.TaskTemplate.ContainerSpec.Hostname || undefined;
  if (describeHostnameRisk(spec) === undefined) {
    // Data that has recorded the name outlasts the setting that led to it.
    const database = findDatabase(spec);
    const mayHaveRecorded = database === databases.rabbitmq || database === databases.mongo;
    return mayHaveRecorded && present === deriveHostname(spec) ? present : undefined;
  }
  // A new name would hide the data that the present task has written under its own.
  const hasData = before !== undefined && describeHostnameUse(before) !== undefined;
  return present ?? (hasData ? undefined : deriveHostname(spec));
}

export function withHostname(task: TaskSpec, Hostname: string): TaskSpec {
  return { ...task, ContainerSpec: { ...task.ContainerSpec, Hostname } };
}
