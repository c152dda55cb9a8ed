import { expect, test } from 'vitest';
import { ByteStream, channels, type Frame } from './byte-stream.ts';
import { sleep } from './clock.ts';
import { ClusterError } from './errors.ts';
import { memoryDuplex } from './testing/memory-duplex.ts';
import { VirtualClock } from './testing/virtual-clock.ts';

type Message = { readonly say: string };

function pair() {
  const clock = new VirtualClock();
  const { left, right } = memoryDuplex<Frame<Message>, Frame<Message>>(clock);
  return { clock, near: new ByteStream(left), far: new ByteStream(right), raw: { left, right } };
}

const megabyte = Buffer.alloc(1024 * 1024, 'x');

test('bytes arrive in order, and the end after them', async () => {
  const { clock, near, far } = pair();
  const written = (async () => {
    await near.write(channels.output, Buffer.from('a'));
    await near.write(channels.errors, Buffer.from('b'));
    await near.write(channels.output, Buffer.alloc(0));
    near.close();
  })();
  const read = async () => {
    const all: string[] = [];
    for await (const { channel, bytes } of far.chunks()) all.push(`${channel}${Buffer.from(bytes).toString()}`);
    return all;
  };
  expect(await clock.settle(read())).toEqual(['1a', '2b', '1']);
  await written;
});

test('a writer waits for its reader, and messages do not', async () => {
  const { clock, near, far } = pair();
  let isWritten = false;
  const writing = near.write(channels.input, megabyte).then(() => {
    isWritten = true;
  });
  await clock.advance(10);
  expect(isWritten).toBe(false);
  const heard: string[] = [];
  far.onMessage(({ say }) => heard.push(say));
  near.send({ say: 'hello' });
  await clock.advance(10);
  expect(heard).toEqual(['hello']);
  let count = 0;
  const reading = (async () => {
    for await (const { bytes } of far.chunks()) count += bytes.length;
  })();
  await clock.settle(writing);
  near.close();
  await clock.settle(reading);
  expect(count).toBe(megabyte.length);
});

test('the error of one end ends reads and writes of the other', async () => {
  const { clock, near, far } = pair();
  const writing = far.write(channels.output, megabyte);
  const reading = far.chunks().next();
  near.close(new ClusterError('not_found', 'no such thing'));
  const reason = { kind: 'not_found', message: 'no such thing' };
  const both = await clock.settle(Promise.allSettled([writing, reading]));
  expect(both).toMatchObject([{ reason }, { reason }]);
  expect(far.ended.aborted).toBe(true);
});

test('an end that sends without waiting is cut off', async () => {
  const { clock, far, raw } = pair();
  const bytes = Buffer.alloc(64 * 1024);
  for (let count = 0; count < 10; count++) raw.left.send({ kind: 'chunk', channel: channels.output, bytes });
  await clock.advance(100);
  expect(far.ended.aborted).toBe(true);
});

test('an end that floods the stream with empty chunks is cut off', async () => {
  const { clock, far, raw } = pair();
  for (let count = 0; count < 200; count++) {
    raw.left.send({ kind: 'chunk', channel: channels.output, bytes: new Uint8Array() });
    await clock.advance(1);
  }
  expect(far.ended.aborted).toBe(true);
});

/** Sends 32 MB over a link with 20 ms of delay. Gives the most KiB under way, early and late. */
async function widestWindows({ pauseMs = 0 }) {
  const clock = new VirtualClock();
  const { left, right } = memoryDuplex<Frame<Message>, Frame<Message>>(clock, { delayMs: () => 10 });
  const [near, far] = [new ByteStream(left), new ByteStream(right)];
  far.widen(clock);
  const widest = [0, 0];
  let read = 0;
  const write = async () => {
    for (let sent = 1; sent <= 512; sent++) {
      await near.write(channels.input, megabyte.subarray(0, 65_536));
      if (sent <= 256 || sent > 400) widest[Number(sent > 256)] = Math.max(widest[Number(sent > 256)], sent - read);
    }
    near.close();
  };
  const consume = async () => {
    for await (const _ of far.chunks()) {
      if (read > 256 && pauseMs > 0) await sleep(clock, pauseMs);
      read++;
    }
  };
  await clock.settle(Promise.all([write(), consume()]));
  expect(read).toBe(512);
  return widest.map((chunks) => chunks * 64);
}

test('a widened window follows the rate of its reader', async () => {
  expect(await widestWindows({})).toEqual([2048, 2048]);
  expect(await widestWindows({ pauseMs: 100 })).toEqual([2048, 256]);
});
