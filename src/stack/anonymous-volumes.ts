/** Compose keeps a container's anonymous volumes, and here they go with their task. Pure. */

import { capitalize } from '../lib/text.ts';
import {
  describeEarlierVolumes,
  formatCopyCommand,
  type LostFolder,
  listLostFolders,
  suggestVolumeName,
} from '../model/volumes/lost-folders.ts';
import { readLayout } from './databases.ts';
import type { ServiceEntry } from './file/document.ts';
import { scopedName } from './names.ts';

/** Warns of the anonymous volumes in the file. */
export function warnOfAnonymousVolumes(key: string, entry: ServiceEntry): string[] {
  return listLostFolders(readLayout(entry))
    .filter(({ kind }) => kind === 'spec')
    .map((folder) => describeLoss(key, folder));
}

/** The anonymous volumes that the tasks of a service have at one path. */
export interface TaskVolumes {
  /** The volume of the task that runs. */
  readonly present: string | undefined;
  /** The volumes of ended tasks, newest first. */
  readonly earlier: readonly string[];
}

/** Words the warning about an image's volume, with the way to the files of the service's tasks. */
export function describeImageVolume(stack: string, key: string, folder: LostFolder, volumes: TaskVolumes): string {
  const { present, earlier } = volumes;
  const [last] = earlier;
  const loss = describeLoss(key, folder);
  if ((present ?? last) === undefined) return loss;
  const named = scopedName(stack, suggestVolumeName(key, folder.target), undefined);
  const start = `${loss}. A task's files stay as long as "service ps" lists it, and "volume ls" has them under its id`;
  const offer = (purpose: string, volume: string | undefined): string =>
    volume === undefined ? '' : `${purpose}, run this before you deploy that line: ${formatCopyCommand(volume, named)}`;
  const keep = offer('To keep the present ones', present);
  if (last === undefined) return `${start}. ${keep}`;
  const ways = [offer('To bring those back', last), keep].filter(Boolean);
  return [`${start}. ${capitalize(describeEarlierVolumes(earlier))}.`, ...ways].join('\n  ');
}

function describeLoss(key: string, { target, hides }: LostFolder): string {
  const name = suggestVolumeName(key, target);
  const hiding = hides === undefined ? '' : ` that hides this part of the volume "${hides}"`;
  return `${target} is an anonymous volume${hiding}, so its files are lost with each restart or update: write ${JSON.stringify(`${name}:${target}`)} in its volumes, and "${name}:" under the top-level volumes. If they may go, make it a tmpfs`;
}
