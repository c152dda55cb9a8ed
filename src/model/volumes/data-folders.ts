/**
 * The folders in which databases keep their files. Two servers on one such folder destroy its data.
 * Pure.
 */

import type { EffectiveUpdateConfig } from '../defaults.ts';
import { effectiveUpdateConfig } from '../defaults.ts';
import { ownLabels } from '../services/labels.ts';
import type { ServiceSpec, UpdateConfig } from '../spec.ts';
import { databaseAt, databaseOf, isDatabaseImage, isRepackaged } from './database-servers.ts';
import type { Database } from './databases.ts';

type Subject = Pick<ServiceSpec, 'Labels' | 'TaskTemplate'>;

/**
 * Finds the volume or bind with a database's files to which the service writes. It need not be
 * known as their server, since an owner's script may start one.
 */
export function dataFolderOf(spec: Subject): { readonly target: string; readonly database: Database } | undefined {
  if (!ownLabels.database.read(spec.Labels)) return undefined;
  const server = databaseOf(spec);
  if (server?.persists && server.mount?.Source) return { target: server.mount.Target, database: server.database };
  for (const { Source, Target: target, ReadOnly } of spec.TaskTemplate.ContainerSpec.Mounts ?? []) {
    const database = databaseAt(target);
    if (Source && ReadOnly !== true && database !== undefined) return { target, database };
  }
  return undefined;
}

/** Whether the service may start a database's server, from the image of a known publisher. */
export function isStockDatabase(spec: Subject): boolean {
  const { Image } = spec.TaskTemplate.ContainerSpec;
  return isDatabaseImage(Image) && !isRepackaged(Image) && (databaseOf(spec) ?? dataFolderOf(spec)) !== undefined;
}

/** Whether this path of a host is a socket, a device, its time zone or the like, and no data. */
export function isSystemPath(path: string): boolean {
  return /^\/((var\/)?run|dev|proc|sys|tmp)(\/|$)|^\/etc\/(localtime|timezone)$|\.sock$/.test(path);
}

/**
 * Whether images only read at this path of a container, because it holds their settings or their
 * init scripts.
 */
export function holdsSettings(target: string): boolean {
  return /^\/(etc(\/|$)|docker-entrypoint)/.test(target);
}

/**
 * Returns the settings by which tasks of this spec replace others. A database stops first, unless
 * none of its files outlast a task.
 */
export function safeUpdateConfig(spec: Subject, config: UpdateConfig | undefined): EffectiveUpdateConfig {
  const effective = effectiveUpdateConfig(config);
  const keepsFiles = databaseOf(spec)?.persists && ownLabels.sticky.read(spec.Labels);
  return keepsFiles || dataFolderOf(spec) !== undefined ? { ...effective, order: 'stop-first' } : effective;
}
