/** Copies volumes on their own node as of one moment, with the two passes of a move. */
import { once } from 'node:events';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { makeFolder } from '../../lib/atomic-file.ts';
import type { Clock } from '../../lib/clock.ts';
import { ClusterError } from '../../lib/errors.ts';
import { groupBy } from '../../lib/group-by.ts';
import { checkRoom, runConfined } from './confined.ts';
import type { DraftOf } from './drafts.ts';
import { type Purpose, rsync } from './rsync.ts';

export interface Snapshot {
  /** It has a folder for each volume. */
  readonly directory: string;
  readonly names: readonly string[];
  /** An empty folder on each disk, which gets the same layout. The caller removes them. */
  readonly into: DraftOf;
  /** No task of these volumes runs during `work`, unless `signal` aborts first. */
  readonly whilePaused: (work: () => Promise<void>) => Promise<void>;
  /** The caller has no faster way for large sparse files. */
  readonly acceptsHoles?: true;
  readonly onProgress: () => void;
  readonly signal: AbortSignal;
  readonly clock: Clock;
}

/** rsync reads through holes, which tar skips. */
const holeBytesMax = 1e9;

/** Errors: `failed_precondition` without rsync or room, or for large holes; those of the pause. */
export async function takeSnapshot(snapshot: Snapshot): Promise<void> {
  const { names, into, whilePaused } = snapshot;
  let holeBytes = 0;
  for (const [draft, onDisk] of groupBy(names, into)) {
    const size = await measure({ ...snapshot, names: onDisk });
    holeBytes += size.holeBytes;
    await checkRoom(draft, size.bytes);
  }
  if (holeBytes > holeBytesMax && snapshot.acceptsHoles !== true)
    throw new ClusterError('failed_precondition', 'its sparse files are too large');
  // `--sparse` also turns written zeros into holes, and not every tar can unpack those.
  const purpose = { name: 'snapshot', flags: `--whole-file ${holeBytes > 0 ? '--sparse' : ''}`, isDurable: false };
  for (const name of names) await pass(snapshot, { name, purpose, isFinal: false });
  const finish = async () => {
    for (const name of names) await pass(snapshot, { name, purpose, isFinal: true });
  };
  let finishing = Promise.resolve();
  try {
    await whilePaused(() => (finishing = finish()));
  } finally {
    // A pause can end before its passes do, and they would fill the folder after its removal.
    await finishing.catch(() => {});
  }
}

/** A file may lack one block without having a hole: a small one can lie in its inode. */
const sizes = String.raw`find _data -type f -printf '%s %b\n' 2>/dev/null | perl -lane '$all += $F[0];
$gap = $F[0] - 512 * $F[1]; $holes += $gap if $gap > 4096; END { print $all + 0, " ", $holes + 0 }'`.replace('\n', ' ');

async function measure(snapshot: Snapshot): Promise<{ readonly bytes: number; readonly holeBytes: number }> {
  const sum = { bytes: 0, holeBytes: 0 };
  const onLine = (line: string) => {
    const [bytes = 0, holeBytes = 0] = line.split(' ').map(Number);
    sum.bytes += bytes - holeBytes;
    sum.holeBytes += holeBytes;
  };
  for (const name of snapshot.names)
    await runConfined({ ...snapshot, folder: join(snapshot.directory, name), name: 'snapshot', script: sizes, onLine });
  return sum;
}

interface LocalPass {
  readonly name: string;
  readonly purpose: Purpose;
  readonly isFinal: boolean;
}

async function pass(snapshot: Snapshot, { name, purpose, isFinal }: LocalPass): Promise<void> {
  const { directory, onProgress, clock } = snapshot;
  const into = snapshot.into(name);
  const failure = new AbortController();
  const signal = AbortSignal.any([snapshot.signal, failure.signal]);
  const changes = isFinal ? 'sinceLastPass' : 'all';
  const end = (root: string, input: PassThrough, output: PassThrough) => {
    const write = async (bytes: Uint8Array) => {
      if (bytes.length === 0) output.end();
      else if (!output.write(bytes)) await once(output, 'drain', { signal });
    };
    const transfer = { name, sends: root === directory, isFinal, changes, input, write, onProgress, signal } as const;
    return rsync(join(root, name), transfer, purpose, clock).catch((error: unknown) => failure.abort(error));
  };
  await makeFolder(join(into, name, '_data'));
  const [there, back] = [new PassThrough(), new PassThrough()];
  const [sent, received] = await Promise.all([end(directory, back, there), end(into, there, back)]);
  signal.throwIfAborted();
  if (sent !== received)
    throw new ClusterError('failed_precondition', `the copy of "${name}" differs from the original`);
}
