/** Compose keeps a container's anonymous volumes, and here they go with their task. Pure. */

import { databaseAt } from '../model/data-folders.ts';
import { databaseWarnings } from './databases.ts';
import type { ServiceEntry } from './document.ts';
import { cleanTarget } from './names.ts';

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
    .flatMap((target) => warn(key, target));
}

/** Warns of those of the image's `targets` at or below which the file mounts nothing. */
export function warnOfImageVolumes(key: string, entry: ServiceEntry, targets: readonly string[]): string[] {
  const { image = '', volumes = [], tmpfs = [] } = entry;
  if (cacheImages.test(image) || databaseWarnings(key, entry).length > 0) return [];
  const written = [...volumes.map(({ target }) => target), ...tmpfs.map((text) => text.replace(/:.*/, ''))];
  // Backups and migrations run a database's image with another program.
  const isTool = entry.command !== undefined || entry.entrypoint !== undefined;
  return targets
    .map(cleanTarget)
    .filter((target) => !written.some((one) => `${cleanTarget(one)}/`.startsWith(`${target}/`)))
    .filter((target) => !(isTool && databaseAt(target)))
    .flatMap((target) => warn(key, target));
}

function warn(key: string, target: string): string[] {
  if (disposable.test(target)) return [];
  const name = key + target.replace(/[^\w.]+/g, '-');
  return [
    `${target} is an anonymous volume, so its files are lost with each restart or update: write ${JSON.stringify(`${name}:${target}`)} in its volumes, and "${name}:" under the top-level volumes. If they may go, make it a tmpfs`,
  ];
}
