/**
 * Finds the folders whose files are lost with their task, and which somebody would miss. Deploys,
 * drains, backups and the list of problems all use this file, so they agree on the exceptions.
 * Pure.
 */

import { listed } from '../../lib/listed.ts';
import { isPacked } from '../services/packed-files.ts';
import { holdsSettings, isSystemPath } from './data-folders.ts';
import {
  type ContainerLayout,
  databaseAt,
  findMountOver,
  identifyDatabase,
  isDatabaseImage,
  isRepackaged,
  isWithin,
} from './database-servers.ts';
import { type AnonymousVolume, isNamedVolume } from './volume.ts';

export interface LostFolder {
  readonly target: string;
  /**
   * `database`: a database's server has no named volume. `spec` and `image` say who declares the
   * anonymous volume.
   */
  readonly kind: 'database' | 'spec' | 'image';
  /** The named volume of which the anonymous one hides a part. */
  readonly hides: string | undefined;
}

/** Folders that must follow the image, or whose files nobody misses. */
const disposable = /\/(node_modules|vendor|\.?venv|\.next|\.?cache|tmp|run|logs?|configdb)(\/|$)/;

/**
 * Lists the lost folders of a container. `anonymous` are the volumes that its node reports, since
 * only the node knows those of the image.
 */
export function listLostFolders(
  spec: ContainerLayout,
  anonymous: readonly Omit<AnonymousVolume, 'name'>[] = [],
): readonly LostFolder[] {
  const container = addImageDataFolder(spec, anonymous.find(({ movedTo }) => movedTo)?.movedTo);
  const describe = (kind: LostFolder['kind'], target: string): LostFolder => {
    const outer = findMountOver(container.Mounts?.filter(({ Target }) => !isWithin(Target, target)) ?? [], target);
    return { kind, target, hides: outer !== undefined && isNamedVolume(outer) ? outer.Source : undefined };
  };
  const reported = anonymous.map(({ target }) => target).filter((target) => !disposable.test(target));
  const ofSpec = listLostMounts(container).map((target) => describe('spec', target));
  const unkept = findUnkeptDatabase(container);
  if (unkept !== undefined)
    return [describe('database', reported.find((target) => isWithin(target, unkept)) ?? unkept), ...ofSpec];
  const ofImage = reported.filter((target) => losesImageVolume(container, target));
  return [...ofSpec, ...ofImage.map((target) => describe('image', target))];
}

/** Adds the image's `PGDATA` to the spec, if a mount keeps that folder. The spec's own one wins. */
function addImageDataFolder(spec: ContainerLayout, folder: string | undefined): ContainerLayout {
  const { Mounts = [], Env = [] } = spec;
  const isKept = folder !== undefined && Boolean(findMountOver(Mounts, folder)?.Source);
  return isKept ? { ...spec, Env: [`PGDATA=${folder}`, ...Env] } : spec;
}

/** Whether the lost folder is a database's, inside a named volume that was meant to keep it. */
export function hidesDatabase({ target, hides }: LostFolder): boolean {
  return hides !== undefined && databaseAt(target) !== undefined;
}

/**
 * Lists the targets of the spec's anonymous volumes whose files would be missed. A volume inside a
 * bound folder is left out, since it only uncovers the image's files.
 */
function listLostMounts(container: ContainerLayout): readonly string[] {
  const { Mounts = [] } = container;
  const bound = [...Mounts.flatMap(({ Type, Target }) => (Type === 'bind' ? Target : [])), ...listUploads(container)];
  return Mounts.filter(({ Type, Source, ReadOnly }) => Type === 'volume' && !Source && ReadOnly !== true)
    .map(({ Target }) => Target)
    .filter((target) => !databaseAt(target) && !disposable.test(target))
    .filter((target) => !bound.some((folder) => isWithin(target, folder)));
}

/** Finds the folder of a database whose files no mount keeps. */
function findUnkeptDatabase(container: ContainerLayout): string | undefined {
  const { Image, Mounts = [], Env = [], Args = [] } = container;
  const anonymous = Mounts.find(({ Type, Source, Target }) => Type === 'volume' && !Source && databaseAt(Target));
  if (anonymous !== undefined) return anonymous.Target;
  const folder = isDatabaseImage(Image) ? identifyDatabase(container, undefined)?.folder : undefined;
  if (folder === undefined) return undefined;
  // A tmpfs says that the data may go.
  const chosen = Mounts.filter(({ Type, Source, ReadOnly }) => (Source || Type === 'tmpfs') && ReadOnly !== true);
  const mayHaveData = (target: string): boolean =>
    databaseAt(target) !== undefined ||
    isWithin(target, folder) ||
    isWithin(folder, target) ||
    [...Env, ...Args].some((text) => text.includes(target)) ||
    (isRepackaged(Image) && !holdsSettings(target) && !isSystemPath(target));
  return chosen.some(({ Target }) => mayHaveData(Target)) ? undefined : folder;
}

/** Whether the files of an image's volume matter, and the spec mounts nothing at or below it. */
function losesImageVolume(container: ContainerLayout, target: string): boolean {
  if (target.startsWith('/docker-entrypoint')) return false;
  const server = identifyDatabase(container, undefined);
  if (server?.persists === false) return false;
  const isUnused = server === undefined || !(isWithin(server.folder, target) || isWithin(target, server.folder));
  if (databaseAt(target) !== undefined && isUnused && (server ?? isDatabaseImage(container.Image))) return false;
  const mounted = [...(container.Mounts ?? []).map(({ Target }) => Target), ...listUploads(container)];
  return !mounted.some((path) => isWithin(path, target));
}

/** Lists the targets of the files and folders that a deploy has uploaded in place of binds. */
function listUploads({ Secrets = [] }: ContainerLayout): readonly string[] {
  return Secrets.flatMap(({ File }) => (isPacked(File) && File?.Name) || []);
}

/** Makes a name for the volume that would keep the files at `target`. */
export function suggestVolumeName(service: string, target: string): string {
  return service + target.replace(/[^\w.]+/g, '-');
}

/** Makes the command that copies the files of a task's anonymous volume into a named one. */
export function formatCopyCommand(anonymous: string, named: string): string {
  return `tscluster volume export ${anonymous} | tscluster volume import ${named}`;
}

/** Says where the files are that replaced tasks had. `volumes` come newest first. */
export function describeEarlierVolumes(volumes: readonly string[]): string {
  return volumes.length === 1
    ? `the files of the previous task are in volume ${volumes[0]}`
    : `the files of earlier tasks are in the volumes ${listed(volumes)} (newest first)`;
}
