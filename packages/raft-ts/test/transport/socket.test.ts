import { Duplex, PassThrough } from 'node:stream';
import { setImmediate as settle } from 'node:timers/promises';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { encodeBatch } from '../../src/codec/message.ts';
import type { Message } from '../../src/index.ts';
import { VirtualRuntime } from '../../src/sim/index.ts';
import { asBuffer } from '../../src/transport/grpc/frames.ts';
import { Incoming } from '../../src/transport/grpc/incoming.ts';
import { headersFor } from '../../src/transport/grpc/service.ts';
import { DialledStream, keepaliveMs, readFrames, writeFrame } from '../../src/transport/grpc/socket.ts';

function bytesOf(frames: readonly Uint8Array[]): Buffer {
  const socket = new PassThrough();
  for (const frame of frames) writeFrame(socket, asBuffer(frame));
  return (socket.read(socket.readableLength) as Buffer | null) ?? Buffer.alloc(0);
}

describe('frames', () => {
  test('arrive whole and in order, wherever the bytes are cut', async () => {
    const sizes = fc.array(fc.integer({ min: 1, max: 40 }), { minLength: 1 });
    await fc.assert(
      fc.property(fc.array(fc.uint8Array({ maxLength: 30 })), sizes, (frames, cuts) => {
        const [socket, bytes] = [new PassThrough(), bytesOf(frames)];
        const got: Uint8Array[] = [];
        readFrames(socket, 30, (frame) => got.push(new Uint8Array(frame)));
        for (let at = 0, cut = 0; at < bytes.length; cut++) {
          const end = at + (cuts[cut % cuts.length] ?? 1);
          socket.emit('data', bytes.subarray(at, end));
          at = end;
        }
        expect(got).toEqual(frames);
      }),
      { seed: 1 },
    );
  });

  test.each([
    ['the first', [2_000], []],
    ['a later one', [1, 5_000, 5_001], [1, 5_000]],
  ])('end the socket before they arrive if %s announces too much', (_, sizes, taken) => {
    const socket = new PassThrough();
    const got: number[] = [];
    readFrames(socket, 5_000, (frame) => got.push(frame.length));
    socket.emit('data', bytesOf(sizes.map((size) => new Uint8Array(size))).subarray(0, -100));
    expect([socket.destroyed, got]).toEqual([true, taken]);
  });
});

const heartbeat: Message = { type: 'heartbeat', from: 1, to: 2, term: 1, commit: 0, read: 0 };
const batch = asBuffer(encodeBatch([heartbeat]));
const headers = headersFor({ cluster: 'c1/2 &', from: 1, to: 2 });

/** A receiver, and the other end of its socket. */
function network() {
  const runtime = new VirtualRuntime({ seed: 1, settle });
  const state = { isCut: false, ended: false, got: [] as Message[] };
  const endTo = (other: () => Duplex) =>
    new Duplex({
      read() {},
      write(chunk, _, done) {
        if (!state.isCut) other().push(chunk);
        done();
      },
    });
  const near: Duplex = endTo(() => far);
  const far: Duplex = endTo(() => near);
  const incoming = new Incoming({ id: 2, cluster: 'c1/2 &', runtime }, (_, messages) => state.got.push(...messages));
  incoming.acceptSocket(far, () => true);
  const open = (dial: (signal: AbortSignal) => Promise<Duplex> = async () => near) =>
    new DialledStream({ runtime, dial, headers, fallback: () => expect.fail() }).on('end', () => {
      state.ended = true;
    });
  return { runtime, state, near, far, open };
}

describe('the sender', () => {
  test('keeps an idle socket, and gives up one that a firewall has forgotten', async () => {
    const { runtime, state, near, open } = network();
    open().write(batch);
    await runtime.advance(10 * keepaliveMs);
    expect(state).toMatchObject({ ended: false, got: [heartbeat] });
    state.isCut = true;
    await runtime.advance(2 * keepaliveMs);
    expect([state.ended, near.destroyed]).toEqual([true, true]);
  });

  test('gives up a handshake that does not end', async () => {
    const { runtime, state, open } = network();
    let dialling: AbortSignal | undefined;
    open((signal) => {
      dialling = signal;
      return new Promise(() => {});
    });
    await runtime.advance(2 * keepaliveMs);
    expect([state.ended, dialling?.aborted]).toEqual([true, true]);
  });

  test('closes a socket that connects after the stream was cancelled', async () => {
    const { state, near, open } = network();
    const stream = open();
    stream.write(batch);
    stream.cancel();
    await settle();
    expect([near.destroyed, state.got]).toEqual([true, []]);
  });
});

describe('the receiver', () => {
  const head = Buffer.from(new URLSearchParams(headers).toString());
  const garbage = Buffer.from([0xff, 0xff, 0xff]);

  test('ends a socket whose headers do not come', async () => {
    const { runtime, near, far } = network();
    near.write(bytesOf([head]).subarray(0, -1));
    await runtime.advance(2 * keepaliveMs);
    expect(far.destroyed).toBe(true);
  });

  test.each([
    ['without headers', [batch, batch], []],
    ['at a frame that is no batch', [head, batch, garbage, batch], [heartbeat]],
  ])('ends a socket %s, and takes nothing after that', async (_, frames, expected) => {
    const { state, near, far } = network();
    near.write(bytesOf(frames));
    await settle();
    expect([far.destroyed, state.got]).toEqual([true, expected]);
  });
});
