import { mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { emptyConf } from '../../src/core/confchange.ts';
import { EntryKind } from '../../src/core/types.ts';
import { encodeRecordBody } from '../../src/wal/batch.ts';
import {
  crc32c,
  createFileSnapshotStore,
  createWalLogStore,
  inspectLog,
  MemoryFileSystem,
  nodeFileSystem,
} from '../../src/wal/index.ts';
import { align, encodeSegmentHeader, putRecord, recordHeaderSize } from '../../src/wal/record.ts';

const path = '/log/0000000000000001.wal';
const sizes = { directory: '/log', segmentBytes: 65_536, growBytes: 1024 };
const batch = (index: number) => ({
  entries: [{ term: 1, index, kind: EntryKind.Normal, data: new Uint8Array(100).fill(7) }],
  sync: true,
});
const holding = (bytes: Uint8Array) => new MemoryFileSystem([[path, bytes]]);

/** Opens the log, appends `count` entries, and returns its file. */
async function appended(fileSystem: MemoryFileSystem, count: number): Promise<Uint8Array> {
  const log = createWalLogStore({ ...sizes, fileSystem });
  const { entries } = await log.open();
  for (let added = 1; added <= count; added++) await log.append(batch(entries.length + added));
  await log.close();
  return new Uint8Array(fileSystem.peek(path) ?? []);
}

/** A segment as earlier releases wrote it: its records do not state the size of the file. */
function earlierSegment(count: number): Uint8Array {
  const bytes = new Uint8Array(2048);
  const header = encodeSegmentHeader({ number: 1, firstSequence: 1, previousCrc: 0 });
  bytes.set(header.bytes);
  for (let sequence = 1, position = header.bytes.length, previousCrc = 0; sequence <= count; sequence++) {
    const body = encodeRecordBody([batch(sequence)]);
    previousCrc = putRecord(bytes, position, { body, segmentCrc: header.crc, position, sequence, previousCrc });
    position += align(recordHeaderSize + body.length);
  }
  return bytes;
}

const used = (bytes: Uint8Array) => bytes.findLastIndex((byte) => byte !== 0) + 1;

test('a log that lost records to a cut is refused and left alone, wherever the cut is', async () => {
  const whole = await appended(new MemoryFileSystem(), 25);
  expect(whole.length).toBeGreaterThan(3 * sizes.growBytes);
  for (let length = 0; length < used(whole); length += length % 8 === 0 ? 5 : 3) {
    const fileSystem = holding(whole.subarray(0, length));
    const opening = createWalLogStore({ ...sizes, fileSystem }).open();
    await expect(opening, `${length} bytes`).rejects.toMatchObject({ name: 'LogCorrupt' });
    expect(fileSystem.peek(path)).toHaveLength(length);
  }
});

test('the refusal and the report name the file and both sizes', async () => {
  const fileSystem = holding((await appended(new MemoryFileSystem(), 2)).subarray(0, 300));
  const reason = 'it was cut short, from 1024 to 300 bytes';
  await expect(createWalLogStore({ ...sizes, fileSystem }).open()).rejects.toThrow(new RegExp(`${path} .*${reason}`));
  expect((await inspectLog({ directory: '/log', fileSystem })).corruption).toMatchObject({ path, reason });
});

test('a cut is noticed inside records that are larger than a step of growth', async () => {
  const fileSystem = new MemoryFileSystem();
  const log = createWalLogStore({ ...sizes, fileSystem });
  await log.open();
  for (const [at, size] of [10, 2500, 1400, 10].entries())
    await log.append({ entries: [{ term: 1, index: at + 1, kind: 0, data: Buffer.alloc(size, 'x') }], sync: true });
  await log.close();
  const whole = fileSystem.peek(path);
  for (let length = 200; length < used(whole); length += 7) {
    const opening = createWalLogStore({ ...sizes, fileSystem: holding(whole.subarray(0, length)) }).open();
    await expect(opening, `${length} bytes`).rejects.toThrow('cut short');
  }
});

test('the removal of a torn write leaves no file that looks cut', async () => {
  const torn = await appended(new MemoryFileSystem(), 2);
  torn.fill(0, used(torn) - 10);
  const repaired = await appended(holding(torn), 0);
  expect(used(repaired)).toBeLessThan(used(torn));
  expect((await createWalLogStore({ ...sizes, fileSystem: holding(repaired) }).open()).entries).toHaveLength(1);
});

test('the log of an earlier release opens at any length, and is guarded from its next write on', async () => {
  const whole = earlierSegment(5);
  for (let length = used(earlierSegment(1)); length <= whole.length; length += 8)
    await appended(holding(whole.subarray(0, length)), 0);
  const continued = await appended(holding(whole), 2);
  const fileSystem = holding(continued.subarray(0, used(continued) - 10));
  await expect(createWalLogStore({ ...sizes, fileSystem }).open()).rejects.toThrow('cut short');
});

test('a segment or snapshot of a later format is not called damaged', async () => {
  const segment = earlierSegment(1);
  segment.set(Buffer.from('raftwal3'));
  new DataView(segment.buffer).setUint32(36, crc32c(segment.subarray(0, 36)), true);
  const opening = createWalLogStore({ ...sizes, fileSystem: holding(segment) }).open();
  await expect(opening).rejects.toThrow(`${path} was written by a newer version`);
  const fileSystem = new MemoryFileSystem();
  const snapshots = createFileSnapshotStore({ directory: '/snapshots', fileSystem });
  const { id } = await snapshots.create({ term: 1, index: 1, conf: emptyConf }, (async function* () {})());
  fileSystem.damage(`/snapshots/${id}`, 7, Buffer.from('9'));
  await expect(snapshots.open(id)).rejects.toThrow(`/snapshots/${id} was written by a newer version`);
});

test.runIf(process.platform === 'linux')('a write to a full disk names its file', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'wal-full-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const full = join(directory, 'full.wal');
  await symlink('/dev/full', full);
  const file = await nodeFileSystem.open(full, 'write');
  const failure = await file.write(0, new Uint8Array(1)).catch((error: unknown) => error);
  await file.close();
  expect(failure).toMatchObject({ code: 'ENOSPC', path: full, message: expect.stringContaining(full) });
});
