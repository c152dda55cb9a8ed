/** This node's end of `volume export` and `volume import`. */
import { channels } from '../../lib/byte-stream.ts';
import { type Clock, deadline } from '../../lib/clock.ts';
import { ClusterError } from '../../lib/errors.ts';
import type { ArchiveRequest, ManagerStream } from '../../model/messages/node-stream.ts';
import type { Executor } from '../executor/port.ts';

/** How long a client may pass no bytes. Without a snapshot, tasks are paused meanwhile. */
const stallMinutes = { paused: 1, other: 10 };

export async function serveArchive(
  stream: ManagerStream,
  request: ArchiveRequest,
  { executor, clock }: { readonly executor: Pick<Executor, 'volumes'>; readonly clock: Clock },
): Promise<void> {
  const archives = executor.volumes?.archives;
  if (archives === undefined)
    throw new ClusterError('unimplemented', 'the volumes of "tscluster dev" have no files: use a real cluster');
  const minutes = stallMinutes[request.kind === 'exportVolume' && !request.isLive ? 'paused' : 'other'];
  const stalled = () => new ClusterError('deadline', `the client has stalled for ${minutes} min`);
  const inTime = <T>(work: Promise<T>) => deadline(clock, minutes * 60_000, work, stalled);
  const write = (bytes: Uint8Array) => inTime(stream.write(channels.output, bytes));
  async function* input(): AsyncGenerator<Uint8Array> {
    for (const chunks = stream.chunks(); ; ) {
      const next = await inTime(chunks.next());
      if (next.done === true || next.value.bytes.length === 0) return;
      yield next.value.bytes;
    }
  }
  if (request.kind === 'exportVolume') await archives.export({ ...request, write, signal: stream.ended });
  else await archives.import({ ...request, input: input(), signal: stream.ended });
  stream.send({ kind: 'exit', exitCode: 0 });
}
