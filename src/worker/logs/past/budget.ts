/** Decides which past logs a node deletes. Pure. */
import { type DiskRoom, freePercent, fullBelowPercent } from '../../../model/images/blob-store.ts';
import { pastFilesMax } from '../../../model/log-read.ts';

/** Failed and slow requests have their own files, so that others do not push them out. */
export const requestGroups = {
  failed: 'requests-failed',
  slow: 'requests-slow',
  ordinary: 'requests-ordinary',
} as const;

export interface PastFile {
  readonly name: string;
  /** The id of a service, or one of `requestGroups`. */
  readonly group: string;
  /** When the file's task was dropped, or its first request ended. */
  readonly addedAt: number;
  readonly writtenAt: number;
  readonly bytes: number;
}

const diskShare = 0.02;
const blockBytes = 4096;

/**
 * Returns how many bytes past logs may use. They are deleted later than unused images, which fill a
 * disk up to their own threshold again and again, and can be pulled anew.
 */
export function computeBudget(disk: DiskRoom): number {
  return freePercent(disk) < fullBelowPercent ? 0 : disk.totalBytes * diskShare;
}

export function chooseRemovals(
  files: readonly PastFile[],
  keepsAfter: number,
  budgetBytes: number,
): readonly PastFile[] {
  if (budgetBytes === 0) return files;
  const young = files.filter(({ addedAt, writtenAt }) => Math.max(addedAt, writtenAt) > keepsAfter);
  const few = trim(young, pastFilesMax, () => 1);
  const weigh = ({ bytes }: PastFile): number => Math.ceil(bytes / blockBytes) * blockBytes;
  const retained = new Set(trim(few, budgetBytes, weigh, requestGroups.ordinary));
  return files.filter((file) => !retained.has(file));
}

/** Leaves out the oldest files of `first`, and then of the heaviest group, until the rest fits. */
function trim(
  files: readonly PastFile[],
  limit: number,
  weigh: (file: PastFile) => number,
  first?: string,
): readonly PastFile[] {
  const sum = (some: readonly PastFile[]): number => some.reduce((total, file) => total + weigh(file), 0);
  let excess = sum(files) - limit;
  if (excess <= 0) return files;
  const newestFirst = files.toSorted((a, b) => b.writtenAt - a.writtenAt);
  const groups = [...Map.groupBy(newestFirst, ({ group }) => group)].map(([name, own]) => ({
    name,
    left: [...own],
    weight: sum(own),
  }));
  while (excess > 0) {
    const group =
      groups.find(({ name, weight }) => name === first && weight > 0) ??
      groups.reduce((heaviest, other) => (other.weight > heaviest.weight ? other : heaviest));
    const freed = sum(group.left.splice(-1));
    group.weight -= freed;
    excess -= freed;
  }
  return groups.flatMap(({ left }) => left);
}
