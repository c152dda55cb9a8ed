/** Copies volumes on their own node as of one moment: `design/volumes.md`. */
import { join } from 'node:path';
import { makeFolder } from '../../lib/atomic-file.ts';
import type { Clock } from '../../lib/clock.ts';
import { ClusterError } from '../../lib/errors.ts';
import { embed } from '../system/embedded.ts';
import { commonFunctions, formatSettledAt } from './changed-files.ts';
import { checkRoom, measureRoom, runConfined } from './confined.ts';
import type { DraftOf } from './drafts.ts';
import { hasReflinks } from './own-disks.ts';

const script = embed('src/worker/storage/embedded/snapshot.sh');
/** The programs that the script gets as arguments, in their order. */
const subprograms = [
  commonFunctions,
  embed('src/worker/storage/embedded/plan-copy.pl'),
  embed('src/worker/storage/embedded/make-links.pl'),
  embed('src/worker/storage/embedded/match-copies.pl'),
  embed('src/worker/storage/embedded/sum-bytes.pl'),
];

/** A function of the script. */
type Step = 'measure' | 'copy_before_pause' | 'copy_in_pause' | 'verify';

export interface Snapshot {
  /** The directory that has a folder for each volume. */
  readonly directory: string;
  readonly names: readonly string[];
  /**
   * Returns an empty folder on each disk, which gets the same layout as `directory`. The caller
   * removes these folders.
   */
  readonly into: DraftOf;
  /** No task of these volumes runs during `work`, unless `signal` aborts first. */
  readonly whilePaused: (work: () => Promise<void>) => Promise<void>;
  readonly onProgress: () => void;
  readonly signal: AbortSignal;
  readonly clock: Clock;
}

/**
 * Copies the volumes into their drafts, and pauses their tasks only for the last changes. Errors:
 * `failed_precondition` without rsync or room; those of the pause.
 */
export async function takeSnapshot(snapshot: Snapshot): Promise<void> {
  const { names, into, whilePaused } = snapshot;
  for (const name of names)
    for (const folder of ['_data', 'source/_data']) await makeFolder(join(into(name), name, folder));
  for (const [draft, onDisk] of Map.groupBy(names, into)) {
    let bytes = 0;
    for (const name of onDisk) bytes += await measureCertainBytes(snapshot, name);
    await checkRoom(draft, bytes);
  }
  for (const name of names) await runStep(snapshot, name, 'copy_before_pause');
  const finish = async () => {
    for (const name of names) await runStep(snapshot, name, 'copy_in_pause');
  };
  let finishing = Promise.resolve();
  try {
    await whilePaused(() => (finishing = finish()));
  } finally {
    // The programs are awaited, because a pause can end before they do, and they would fill the
    // folder after its removal.
    await finishing.catch(() => {});
  }
  for (const name of names)
    if ((await runStep(snapshot, name, 'verify')) !== 'equal')
      throw new ClusterError('failed_precondition', `the copy of "${name}" differs from the original`);
}

/**
 * Measures the room that the copy is sure to need. With reflinks or compression, only the attempt
 * shows whether it fits.
 */
async function measureCertainBytes(snapshot: Snapshot, name: string): Promise<number> {
  const { directory, into } = snapshot;
  if ((await measureRoom(into(name))).compresses === true || (await hasReflinks(join(directory, name)))) return 0;
  return Number(await runStep(snapshot, name, 'measure'));
}

/** Runs a step for one volume, and returns its last line. */
async function runStep({ directory, into, onProgress, signal, clock }: Snapshot, name: string, step: Step) {
  let result = '';
  const onLine = (line: string) => (result = line);
  const [folder, source] = [join(into(name), name), join(directory, name)];
  const args = [step, formatSettledAt(clock.now()), ...subprograms];
  await runConfined({ folder, source, script, args, onLine, fills: true, onProgress, signal, clock });
  return result;
}
