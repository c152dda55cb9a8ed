import { existsSync, mkdtempSync, readdirSync, readFileSync, readlinkSync, realpathSync, rmSync } from 'node:fs';
import { type FileHandle, open, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { writeAtomically } from './atomic-file.ts';

test('a durable write syncs the file, then the folders that have a new entry', async () => {
  const root = realpathSync(mkdtempSync(join(tmpdir(), 'tscluster-files-')));
  const path = join(root, 'volumes/data/volume.json');
  const handle = await open(root);
  await handle.close();
  const synced: string[] = [];
  const spy = vi.spyOn(Object.getPrototypeOf(handle), 'sync').mockImplementation(async function (this: FileHandle) {
    const name = relative(root, readlinkSync(`/proc/self/fd/${this.fd}`)) || '.';
    synced.push(existsSync(path) ? name : `${name}, before the rename`);
  });
  onTestFinished(() => {
    spy.mockRestore();
    rmSync(root, { recursive: true });
  });
  await writeAtomically(path, '1');
  expect(synced.splice(0)).toEqual(['volumes/data/volume.json.new, before the rename', 'volumes/data', 'volumes', '.']);
  await writeAtomically(path, '2');
  expect(synced.splice(0)).toEqual(['volumes/data/volume.json.new', 'volumes/data']);
  await writeAtomically(path, '3', { durable: false });
  expect(synced).toEqual([]);
});

test('many durable writes on a slow disk leave half of the thread pool free', async () => {
  const root = mkdtempSync(join(tmpdir(), 'tscluster-files-'));
  const handle = await open(root);
  await handle.close();
  const syncs = { now: 0, most: 0 };
  const spy = vi.spyOn(Object.getPrototypeOf(handle), 'sync').mockImplementation(async () => {
    syncs.most = Math.max(syncs.most, ++syncs.now);
    await vi.waitUntil(() => syncs.most >= 2, { interval: 1, timeout: 60_000 });
    await stat(root);
    syncs.now -= 1;
  });
  onTestFinished(() => {
    spy.mockRestore();
    rmSync(root, { recursive: true });
  });
  await Promise.all(Array.from({ length: 50 }, (_, at) => writeAtomically(join(root, `${at}`), '')));
  expect(syncs.most).toBe(2);
});

test.each([false, true])('a write that fails leaves the old file and nothing else (shared: %s)', async (shared) => {
  const root = mkdtempSync(join(tmpdir(), 'tscluster-files-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  await writeAtomically(join(root, 'file'), 'old', { shared });
  async function* cut() {
    yield Buffer.from('new');
    throw new Error('cut');
  }
  await expect(writeAtomically(join(root, 'file'), cut(), { shared })).rejects.toThrow('cut');
  expect([readdirSync(root), readFileSync(join(root, 'file'), 'utf8')]).toEqual([['file'], 'old']);
});
