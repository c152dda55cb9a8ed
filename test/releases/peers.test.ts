/** The last release shares a cluster with this version, so each must understand what the other sends. */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { ByteStream, channels } from '../../src/lib/byte-stream.ts';
import { sleep } from '../../src/lib/clock.ts';
import { memoryDuplex } from '../../src/lib/testing/memory-duplex.ts';
import { VirtualClock } from '../../src/lib/testing/virtual-clock.ts';
import { isTooOld } from '../../src/model/oldest-peer.ts';
import * as codec from '../../src/rpc/codec.ts';
import { projectDir } from '../e2e/hosts.ts';
import { getVersion, hasPreviousCommit, lastRelease } from '../e2e/previous-version.ts';

describe('the messages that scripts/version-fixture.ts has recorded', () => {
  /** `messages` are by call and direction. */
  const { commit, messages } = JSON.parse(
    readFileSync(new URL('../fixtures/versions/messages.json', import.meta.url), 'utf8'),
    (_, value) => (value?.type === 'Buffer' ? Buffer.from(value.data) : value),
  );

  test('are those of the last release, which a leader accepts', () => {
    expect([commit, isTooOld(getVersion(commit))]).toEqual([lastRelease, false]);
  });

  test.each([
    ['session request', codec.decodeAgentMessage],
    ['session response', codec.decodeManagerMessage],
    ['stream request', codec.decodeNodeFrame],
    ['stream response', codec.decodeManagerFrame],
    ['issueCertificate request', codec.decodeIssueRequest],
    ['joinRaft request', codec.decodeJoin],
  ])("pass today's checks: %s", (way, decode) => {
    expect(messages[way]).not.toEqual([]);
    for (const message of messages[way]) expect(decode(message)).toBe(message);
  });
});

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
  if (isWide) reader.widen(clock);
  const write = async () => {
    for (let at = 0; at < sent.length;)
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

test.skipIf(!hasPreviousCommit(lastRelease))("byte streams work both ways with the last release's code", async () => {
  const folder = mkdtempSync(join(tmpdir(), 'tscluster-streams-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const input = execFileSync('git', ['-c', 'safe.directory=*', '-C', projectDir, 'archive', lastRelease, 'src/lib']);
  execFileSync('tar', ['-xC', folder], { input });
  const { ByteStream: Released } = await import(join(folder, 'src/lib/byte-stream.ts'));
  for (const [Writer, Reader] of [
    [ByteStream, Released],
    [Released, ByteStream],
  ])
    expect([await transfer(Writer, Reader, false), await transfer(Writer, Reader, true)]).toEqual([64, 256]);
});
