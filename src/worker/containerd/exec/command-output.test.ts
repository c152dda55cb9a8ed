import { PassThrough } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { outputUntil } from './command-output.ts';

function command() {
  const [clock, pipe, exit] = [new VirtualClock(), new PassThrough(), Promise.withResolvers<number>()];
  const pass = async (ms: number) => {
    await nextTurn();
    await clock.advance(ms);
  };
  return { pipe, exit, pass, output: outputUntil(exit.promise, pipe, clock) };
}

test('a pipe that stays open is closed two seconds after the exit, and not before', async () => {
  const { pipe, exit, pass, output } = command();
  const next = output.next();
  await pass(60_000);
  exit.resolve(0);
  await pass(1_900);
  expect(pipe.destroyed).toBe(false);
  await pass(100);
  expect(await next).toMatchObject({ done: true });
});

test('a slow reader gets all that the command has left in its pipes', async () => {
  const { pipe, exit, pass, output } = command();
  exit.resolve(0);
  for (let count = 0; count < 16; count++) pipe.write(Buffer.alloc(65_536));
  pipe.end();
  let bytes = 0;
  for await (const chunk of output) {
    bytes += chunk.length;
    await pass(60_000);
  }
  expect(bytes).toBe(16 * 65_536);
});

test('a child that never pauses is cut off', async () => {
  const { pipe, exit, pass, output } = command();
  exit.resolve(0);
  pipe.write(Buffer.alloc(65_536));
  let chunks = 0;
  for await (const _ of output) {
    if (++chunks === 1_000) break;
    pipe.write(Buffer.alloc(65_536));
    await pass(100);
  }
  expect(chunks).toBeLessThan(40);
});
