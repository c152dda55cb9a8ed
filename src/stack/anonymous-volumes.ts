/** Compose keeps a container's anonymous volumes, and here they go with their task. Pure. */

import { databaseAt } from '../model/volumes/data-folders.ts';
import { databaseWarnings } from './databases.ts';
import type { ServiceEntry } from './file/document.ts';
import { cleanTarget, scopedName } from './names.ts';

/** Folders that must follow the image, or whose files nobody misses. */
const disposable = /\/(node_modules|vendor|\.?venv|\.next|\.?cache|tmp|run|logs?|configdb)(\/|$)/;
const cacheImages = /(^|\/)(redis|valkey)([:@]|$)/;

/** Warns of those in the file. One inside a bound folder only uncovers the image's files. */
export function warnOfAnonymousVolumes(key: string, { volumes = [] }: ServiceEntry): string[] {
  const binds = volumes.filter(({ type }) => type === 'bind').map(({ target }) => cleanTarget(target));
  return volumes
    .filter((use) => use.type === 'volume' && !use.source && !use.read_only)
    .map(({ target }) => cleanTarget(target))
    .filter((target) => !databaseAt(target) && !binds.some((bind) => target.startsWith(`${bind}/`)))
    .filter((target) => !disposable.test(target))
    .map((target) => describeLoss(key, target));
}

/**
 * Whether the files of an image's volume at `target` matter, and the file mounts nothing at or
 * below it.
 */
export function losesImageVolume(key: string, entry: ServiceEntry, target: string): boolean {
  const { image = '', volumes = [], tmpfs = [] } = entry;
  if (cacheImages.test(image) || disposable.test(target) || databaseWarnings(key, entry).length > 0) return false;
  // Backups and migrations run a database's image with another program.
  if ((entry.command !== undefined || entry.entrypoint !== undefined) && databaseAt(target)) return false;
  const written = [...volumes.map((use) => use.target), ...tmpfs.map((text) => text.replace(/:.*/, ''))];
  return !written.some((one) => `${cleanTarget(one)}/`.startsWith(`${target}/`));
}

/** Words the warning about an image's volume, with the way to the files in the task's `volume`. */
export function describeImageVolume(stack: string, key: string, target: string, volume: string): string {
  const command = `tscluster volume export ${volume} | tscluster volume import ${scopedName(stack, suggestName(key, target), undefined)}`;
  return `${describeLoss(key, target)}. A task's files stay as long as "service ps" lists it, and "volume ls" has them under its id. To keep the present ones, run this before you deploy that line: ${command}`;
}

function describeLoss(key: string, target: string): string {
  const name = suggestName(key, target);
  return `${target} is an anonymous volume, so its files are lost with each restart or update: write ${JSON.stringify(`${name}:${target}`)} in its volumes, and "${name}:" under the top-level volumes. If they may go, make it a tmpfs`;
}

function suggestName(key: string, target: string): string {
  return key + target.replace(/[^\w.]+/g, '-');
}
