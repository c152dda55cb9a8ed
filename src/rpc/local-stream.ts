/**
 * A stream between an agent and the manager in its own process, where TLS and gRPC would be most of
 * the cost. Frames are copied, and checked as between nodes, so the ends share no object.
 */
import type { Frame } from '../lib/byte-stream.ts';
import type { Clock } from '../lib/clock.ts';
import type { Duplex } from '../lib/stream.ts';
import type { FromNode, ToNode } from '../model/messages/node-stream.ts';
import { decodeManagerFrame, decodeNodeFrame } from './codec.ts';
import { CheckedDuplex } from './duplex.ts';
import { noteUnusedBytes } from './free-buffers.ts';
import type { Identity, ManagerService } from './port.ts';

type End = Pick<CheckedDuplex<object, unknown>, 'receive' | 'finish'>;

/** Hands the manager its end, and returns the agent's. */
export function openLocalStream(
  service: Pick<ManagerService, 'stream'>,
  caller: Identity,
  clock: Clock,
): Duplex<Frame<FromNode>, Frame<ToNode>> {
  const createEnd = <Out extends object, In>(decode: (document: object) => In, getOther: () => End) =>
    new CheckedDuplex<Out, In>(decode, {
      write(frame, done) {
        const copy = copyFrame(frame as Frame<object>);
        clock.defer(() => {
          done();
          getOther().receive(copy);
        });
      },
      end: (error) => clock.defer(() => getOther().finish(error)),
    });
  const agent = createEnd<Frame<FromNode>, Frame<ToNode>>(decodeManagerFrame, (): End => manager);
  const manager = createEnd<Frame<ToNode>, Frame<FromNode>>(decodeNodeFrame, (): End => agent);
  service.stream(manager, caller);
  return agent;
}

function copyFrame(frame: Frame<object>): object {
  if (frame.kind !== 'chunk') return JSON.parse(JSON.stringify(frame)) as object;
  // Count the bytes once, for both ends. Counted twice, a chunk would outlive two minor collections
  // in the window, and only a full collection would free it.
  noteUnusedBytes(frame.bytes.length);
  return { kind: 'chunk', channel: frame.channel, bytes: Buffer.from(frame.bytes) };
}
