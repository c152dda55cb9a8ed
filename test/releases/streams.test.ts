/** Byte streams between this version and each release's own code for them. */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { ByteStream, channels } from '../../src/lib/byte-stream.ts';
import { sleep } from '../../src/lib/clock.ts';
import { memoryDuplex } from '../../src/lib/testing/memory-duplex.ts';
import { VirtualClock } from '../../src/lib/testing/virtual-clock.ts';
import { projectDir } from '../e2e/hosts.ts';
import { commitOf, hasPreviousCommit, isBefore, lastRelease, releases } from '../e2e/previous-version.ts';
import { isAll } from '../support/tier.ts';

const kib = 1024;
const sent = randomBytes(32 * kib * kib);
/** Uneven, so that chunks begin anywhere in the window. */
const writeSizes = [2048 * kib - 1, 1, 700 * kib, 10 * kib, 3000 * kib];

/**
 * Sends all bytes to a reader that stalls now and then, so that its window fills, shrinks and
 * grows. Returns the largest chunk in KiB.
 */
async function transfer(Writer: typeof ByteStream, Reader: typeof ByteStream, isWide: boolean): Promise<number> {
  const clock = new VirtualClock();
  const { left, right } = memoryDuplex(clock, { delayMs: () => 10 });
  const [writer, reader] = [new Writer(left), new Reader(right)];
  if (isWide) reader.widen?.(clock);
  const write = async () => {
    for (let at = 0; at < sent.length; )
      for (const size of writeSizes) await writer.write(channels.input, sent.subarray(at, (at += size)));
    writer.close();
  };
  const received: Uint8Array[] = [];
  const read = async () => {
    for await (const { bytes } of reader.chunks()) if (received.push(bytes) % 110 === 0) await sleep(clock, 5_000);
  };
  await clock.settle(Promise.all([write(), read()]));
  expect(Buffer.concat(received).equals(sent)).toBe(true);
  return Math.max(...received.map(({ length }) => length)) / kib;
}

// The first release has no byte streams. CI has the oldest with them, which cannot widen, and the last.
const commits = isAll ? releases.filter((commit) => !isBefore(commit, '3f7fa91')) : [commitOf['3f7fa91'], lastRelease];
describe.skipIf(!commits.every(hasPreviousCommit)).each(commits)('release %s', (commit) => {
  let folder: string;
  let Released: typeof ByteStream;

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'tscluster-streams-'));
    const input = execFileSync('git', ['-c', 'safe.directory=*', '-C', projectDir, 'archive', commit, 'src/lib']);
    execFileSync('tar', ['-xC', folder], { input });
    Released = (await import(join(folder, 'src/lib/byte-stream.ts'))).ByteStream;
  });
  afterAll(() => rmSync(folder, { recursive: true }));

  test('reads what this version writes, in large chunks only if it widens its window', async () => {
    expect(await transfer(ByteStream, Released, false)).toBe(64);
    expect(await transfer(ByteStream, Released, true)).toBe('widen' in Released.prototype ? 256 : 64);
  });

  test('writes what this version reads', async () => {
    for (const isWide of [false, true]) expect(await transfer(Released, ByteStream, isWide)).toBeGreaterThanOrEqual(64);
  });
});
