/** This node's end of `volume export`, `volume import` and backups. */

import { channels } from '../../../lib/byte-stream.ts';
import { type Clock, deadline } from '../../../lib/clock.ts';
import { defined } from '../../../lib/defined.ts';
import { ClusterError } from '../../../lib/errors.ts';
import type { ArchiveRequest, ManagerStream, SaveRequest } from '../../../model/messages/node-stream.ts';
import type { Executor, VolumeArchives } from '../../executor/port.ts';

/** How long a client may pass no bytes. Without a snapshot, tasks are paused meanwhile. */
const stallMinutes = { paused: 1, other: 10 };

const workingEveryMs = 10_000;

interface Options {
  readonly executor: Pick<Executor, 'volumes'>;
  readonly clock: Clock;
}

function requireArchives({ volumes }: Options['executor']): VolumeArchives {
  if (volumes?.archives !== undefined) return volumes.archives;
  throw new ClusterError('unimplemented', 'the volumes of "tscluster dev" have no files: use a real cluster');
}

export async function serveSave(
  stream: ManagerStream,
  request: SaveRequest,
  { executor, clock }: Options,
): Promise<void> {
  let toldAt = clock.monotonic();
  await requireArchives(executor).save({
    ...request,
    signal: stream.ended,
    write: (bytes) => stream.write(channels.output, bytes),
    onCopied: (pausedMs) => stream.send({ kind: 'copied', pausedMs }),
    onChanged: (volume, count) => stream.send({ kind: 'working', changed: { volume, count } }),
    onProgress() {
      if (clock.monotonic() - toldAt < workingEveryMs) return;
      toldAt = clock.monotonic();
      stream.send({ kind: 'working' });
    },
  });
  stream.send({ kind: 'exit', exitCode: 0 });
}

export async function serveArchive(
  stream: ManagerStream,
  request: ArchiveRequest,
  { executor, clock }: Options,
): Promise<void> {
  const archives = requireArchives(executor);
  const minutes = stallMinutes[request.kind === 'exportVolume' && !request.isLive ? 'paused' : 'other'];
  const stalled = () => new ClusterError('deadline', `the client has stalled for ${minutes} min`);
  const inTime = <T>(work: Promise<T>) => deadline(clock, minutes * 60_000, work, stalled);
  const write = (bytes: Uint8Array) => inTime(stream.write(channels.output, bytes));
  async function* input(): AsyncGenerator<Uint8Array> {
    for (const chunks = stream.chunks(); ;) {
      const next = await inTime(chunks.next());
      if (next.done === true || next.value.bytes.length === 0) return;
      yield next.value.bytes;
    }
  }
  let oldCopy: string | undefined;
  const onReplaced = (name: string) => void (oldCopy = name);
  const onChanged = (volume: string, count: number) => stream.send({ kind: 'working', changed: { volume, count } });
  if (request.kind === 'exportVolume') await archives.export({ ...request, write, onChanged, signal: stream.ended });
  else await archives.import({ ...request, input: input(), onReplaced, signal: stream.ended });
  stream.send({ kind: 'exit', exitCode: 0, ...defined({ oldCopy }) });
}
