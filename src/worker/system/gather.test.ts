import { randomBytes } from 'node:crypto';
import { PassThrough, Readable } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { gather, gatheredBytes } from './gather.ts';

/** Returns the size of the piece after the first, while three writes follow each other closely. */
async function measureSecondPiece(writeBytes: number): Promise<number> {
  const socket = new PassThrough({ highWaterMark: gatheredBytes });
  const pieces = gather(socket);
  socket.write(Buffer.alloc(writeBytes));
  await pieces.next();
  const second = pieces.next();
  for (let count = 0; count < 3; count++) {
    socket.write(Buffer.alloc(writeBytes));
    // No timer fires between ticks.
    for (let tick = 0; tick < 5; tick++) await new Promise((resolve) => process.nextTick(resolve));
  }
  return (await second).value.length;
}

test("tar's records are joined", async () => {
  expect(await measureSecondPiece(10_240)).toBe(3 * 10_240);
});

test('the short messages of a dialogue pass at once', async () => {
  expect(await measureSecondPiece(100)).toBe(100);
});

test('what comes during a pause arrives before the end', async () => {
  const socket = new PassThrough({ highWaterMark: gatheredBytes });
  const pieces = gather(socket);
  socket.write(Buffer.alloc(10_240));
  await pieces.next();
  const last = pieces.next();
  socket.end('the end');
  expect(String((await last).value)).toBe('the end');
  expect((await pieces.next()).done).toBe(true);
});

test('a full socket does not wait for the clock', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  expect(await measureSecondPiece(gatheredBytes / 2)).toBe(gatheredBytes);
});

test('a slow reader gets every byte in order, in pieces that do not grow', async () => {
  const readBytesMax = 64 * 1024;
  const sent = randomBytes(4 * 1024 * 1024);
  let [offset, readCount] = [0, 0];
  const socket = new Readable({
    highWaterMark: gatheredBytes,
    read() {
      const part = sent.subarray(offset, offset + (readCount++ % 4 === 0 ? 100 : readBytesMax));
      offset += part.length;
      process.nextTick(() => this.push(part.length > 0 ? part : null));
    },
  });
  const pieces = [];
  for await (const piece of gather(socket)) {
    pieces.push(piece);
    await setImmediate();
  }
  expect(Buffer.concat(pieces).equals(sent)).toBe(true);
  expect(Math.max(...pieces.map((piece) => piece.length))).toBeLessThanOrEqual(gatheredBytes + readBytesMax);
  expect(socket.readableHighWaterMark).toBe(gatheredBytes);
});
