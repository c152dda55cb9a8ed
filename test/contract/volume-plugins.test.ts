/** Docker's protocol for volume plugins, against rclone. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { realClock } from '../../src/lib/real.ts';
import type { VolumePlugin } from '../../src/model/values/volume-options.ts';
import { listMountsIn, mountTable } from '../../src/worker/storage/mount-table.ts';
import { Plugins } from '../../src/worker/storage/plugins.ts';
import { Volumes } from '../../src/worker/storage/volumes.ts';
import { lacks } from '../support/ability.ts';
import { startRclone } from './rclone.ts';

describe.skipIf(lacks('rclone', 'fusermount'))('a volume of a plugin', () => {
  let directory: string;
  let stop: () => Promise<void>;
  const path = (name: string) => join(directory, name);
  const agent = () =>
    new Volumes({ directory: path('volumes'), clock: realClock, plugins: new Plugins(realClock, [path('plugins')]) });
  const by = (driver: string) => ({ driver, options: { remote: path('remote') } });
  const request = { slot: 'web.1', at: 0, isAnonymous: false, labels: {}, target: '/data', copy: false, subpath: '' };
  const use = (name: string, taskId: string, plugin?: VolumePlugin) =>
    agent().use({ ...request, name, taskId, plugin }, async () => {});
  const mounts = async () => listMountsIn(directory, await mountTable());
  const announce = () => writeFileSync(path('plugins/byspec.spec'), `unix://${path('plugins/rclone.sock')}\n`);

  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), 'tsc-plugin-'));
    mkdirSync(path('remote'));
    writeFileSync(path('remote/file'), 'far away');
    stop = await startRclone(directory, path('plugins/rclone.sock'));
    announce();
    writeFileSync(path('plugins/byjson.json'), JSON.stringify({ Addr: `unix://${path('plugins/rclone.sock')}` }));
  });
  afterAll(async () => {
    await stop();
    rmSync(directory, { recursive: true });
  });

  test.each(['rclone', 'byspec', 'byjson'])(
    '%s: stays mounted until the last task ends, over restarts',
    async (driver) => {
      const root = await use('data', 'one', by(driver));
      expect([await use('data', 'one', by(driver)), await use('data', 'two')]).toEqual([root, root]);
      await agent().release('one');
      expect(readFileSync(join(root, 'file'), 'utf8')).toBe('far away');
      await agent().release('two');
      expect(await mounts()).toEqual([]);
      expect(await agent().list(true)).toMatchObject([{ name: 'data', driver }]);
      expect(await agent().remove('data')).toBe(true);
      const get = new Plugins(realClock, [path('plugins')]).call(driver, 'VolumeDriver.Get', { Name: 'data' });
      await expect(get).rejects.toThrow('volume not found');
    },
  );

  test('is unmounted when its plugin is back', async () => {
    const root = await use('away', 'one', by('byspec'));
    rmSync(path('plugins/byspec.spec'));
    await agent().release('one');
    expect(await mounts()).toEqual([root]);
    announce();
    await agent().pluginsChanged();
    expect(await mounts()).toEqual([]);
  });

  test('is refused with other options, and the error shows no password', async () => {
    await use('fixed', 'one', by('rclone'));
    const other = use('fixed', 'two', { driver: 'rclone', options: { 'sftp-pass': 'hush' } });
    await expect(other).rejects.toThrow(/exists with driver=rclone, remote=.*sftp-pass=\*+\)/);
    await agent().release('one');
  });

  test.each([
    ['nosuch', 'volume plugin "nosuch" not found'],
    ['rclone', 'VolumeDriver.Create: volume must have either remote or backend'],
  ])('fails at once with the reason: %s', async (driver, text) => {
    await expect(use('bad', 'one', { driver, options: {} })).rejects.toMatchObject({
      message: expect.stringContaining(text),
      retryable: false,
    });
  });
});
