import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { silentLog } from '../../lib/log.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import * as files from '../system/files.ts';
import { Drafts } from './drafts.ts';

test('finished work does not wait long for the removal of its draft', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'tsc-drafts-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const clock = new VirtualClock();
  const drafts = new Drafts(directory, clock, silentLog);
  await drafts.swept;
  const [begun, disk] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const { removeTree } = files;
  const spy = vi.spyOn(files, 'removeTree').mockImplementation(async (path) => {
    begun.resolve();
    await disk.promise;
    await removeTree(path);
  });
  onTestFinished(() => spy.mockRestore());
  const done = drafts.during(
    ['data'],
    async () => directory,
    async (draftOf) => draftOf('data'),
  );
  await begun.promise;
  const draft = await clock.settle(done);
  expect(existsSync(draft)).toBe(true);
  disk.resolve();
  await expect.poll(() => existsSync(draft)).toBe(false);
});
