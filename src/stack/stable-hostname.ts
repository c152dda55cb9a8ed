/** Gives a lasting hostname to the services whose data depends on it. Pure. */

import type { ServiceSpec } from '../model/spec.ts';
import { dataFolderOf } from '../model/volumes/data-folders.ts';
import { databases } from '../model/volumes/databases.ts';
import { describeHostnameRisk, findNodeNameSetting } from '../model/volumes/hostname-risk.ts';

const labelCharsMax = 63;

/**
 * Derives a hostname from a service's key. Stored data depends on the result, so it must never
 * change. Erlang would cut the name at a dot.
 */
export function deriveHostname(key: string): string {
  return key.replaceAll('.', '-').slice(0, labelCharsMax);
}

/**
 * Gives a new service whose data depends on its hostname a lasting hostname, and keeps that in
 * later deploys. An existing service gets no new hostname, which would hide the data of its present
 * task. Nor does a service whose settings name the database's node.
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

/** Whether both specs mount the same volume or path at a database's folder. */
export function sharesDataFolder(one: ServiceSpec, other: ServiceSpec): boolean {
  const source = findDataSource(one);
  return source !== undefined && source === findDataSource(other);
}

function findDataSource(spec: ServiceSpec): string | undefined {
  const target = dataFolderOf(spec)?.target;
  return spec.TaskTemplate.ContainerSpec.Mounts?.find(({ Target }) => Target === target)?.Source;
}

function mayRecordHostname(spec: ServiceSpec): boolean {
  const database = dataFolderOf(spec)?.database;
  return database === databases.rabbitmq || database === databases.mongo;
}
