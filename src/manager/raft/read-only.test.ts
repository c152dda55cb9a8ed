import { appendFileSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { emptyConf } from 'raft-ts';
import { expect, onTestFinished, test } from 'vitest';
import { realRandom } from '../../lib/real.ts';
import { newDataKey } from '../../pki/sealer.ts';
import { serialise } from '../store/snapshot.ts';
import { findUnknown, readKnownState } from './read-only.ts';
import { openRaftStorage } from './storage.ts';

const meta = { version: 1, createdAt: 0, updatedAt: 0 };
const config = (id: string) => ({ id, meta, spec: { Name: id, Labels: {} } });

/** Writes a snapshot with the config `first` and these tables, and an entry with `second` and these changes. */
async function writeFiles({ tables = [], changes = [], format = 1 }) {
  const directory = mkdtempSync(join(tmpdir(), 'read-only-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const files = { directory, random: realRandom, dataKeys: [newDataKey(1, realRandom)] };
  const { log, snapshots } = openRaftStorage(files);
  const state = serialise({ version: 1, tables: [...tables, { table: 'config', rows: [config('first')] }] });
  const snapshot = await snapshots.create({ term: 1, index: 1, conf: { ...emptyConf, voters: [1] } }, state);
  const lines = [{ v: format, now: 0, shared: 0 }, [...changes, ['c', 'config', 'second', config('second')]]];
  const data = Buffer.from(lines.map((line) => JSON.stringify(line)).join('\n'));
  await log.open();
  await log.append({ hardState: { term: 1, vote: 0, commit: 1 }, snapshot, entries: [], sync: true });
  await log.append({ entries: [{ index: 2, term: 1, kind: 0, data }], sync: true });
  await log.close();
  return files;
}

test.each([
  [undefined, {}],
  ['the kind later', { tables: [{ table: 'cluster', rows: [{ id: 'c', meta, kinds: ['later'] }] }] }],
  ['the table later', { tables: [{ table: 'later', rows: [{ id: 'x', meta }] }] }],
  ['the kind later', { changes: [['c', 'cluster', 'c', { kinds: ['later'] }]] }],
  ['the table later', { changes: [['c', 'later', 'x', {}]] }],
])('what is unknown is named (%s), and the rest is read, with the uncommitted end', async (unknown, content) => {
  const files = await writeFiles(content);
  expect(await findUnknown(files)).toBe(unknown);
  expect([...(await readKnownState(files)).list('config')].map(({ id }) => id)).toEqual(['first', 'second']);
});

test('a later format is named, and nothing is read', async () => {
  const files = await writeFiles({ format: 2 });
  expect(await findUnknown(files)).toBe('an entry of format 2');
  await expect(readKnownState(files)).rejects.toThrow('format 2');
});

test('leftovers of a crash stay as they are, and damage is not taken for a later release', async () => {
  const files = await writeFiles({});
  const [log, snapshots] = ['log', 'snapshots'].map((name) => join(files.directory, name));
  const segment = join(
    log,
    readdirSync(log).find((name) => name.endsWith('.wal')),
  );
  writeFileSync(join(log, '0000000000000002.wal.tmp'), 'x');
  writeFileSync(join(snapshots, '00000002.snap.tmp'), 'x');
  appendFileSync(segment, Buffer.alloc(8));
  const read = () => [readdirSync(files.directory, { recursive: true }), readFileSync(segment, 'base64')];
  const before = read();
  await readKnownState(files);
  expect(read()).toEqual(before);
  writeFileSync(segment, 'damaged');
  expect(await findUnknown(files)).toBeUndefined();
});
