import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { silentLog } from '../../lib/log.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { Backups } from './state-files.ts';

const hourMs = 3600_000;

async function* chunks(...texts: string[]) {
  for (const text of texts) yield Buffer.from(text);
}

async function manager() {
  const directory = await mkdtemp(join(tmpdir(), 'backups-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const clock = new VirtualClock({ start: Date.UTC(2026, 11, 1) });
  const cluster = { token: 'first' };
  const backups = new Backups({
    directory,
    clock,
    log: silentLog,
    make: async () => chunks(cluster.token),
    isUsable: (head) => head.toString() === cluster.token,
  });
  const countAfter = async (hours: number) => {
    clock.stepWall(hours * hourMs);
    await backups.keepIfDue();
    return (await readdir(directory)).length;
  };
  return { cluster, countAfter };
}

test('a backup is due after twelve hours, and when the present token does not open the last one', async () => {
  const { cluster, countAfter } = await manager();
  expect([await countAfter(0), await countAfter(11), await countAfter(1)]).toEqual([1, 1, 2]);
  cluster.token = 'rotated';
  expect([await countAfter(1), await countAfter(1)]).toEqual([3, 3]);
});

test('a backup from the future does not cause a series of new ones that displace the old ones', async () => {
  const { countAfter } = await manager();
  expect([await countAfter(1000), await countAfter(-1000), await countAfter(1)]).toEqual([1, 2, 2]);
});

test('the last fourteen stay, and a failed one leaves nothing behind', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'backups-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const clock = new VirtualClock({ start: Date.UTC(2026, 11, 1) });
  const make = () => Promise.reject(new Error('not here'));
  const backups = new Backups({ directory, clock, log: silentLog, make, isUsable: () => true });
  for (let count = 0; count < 16; count++) {
    await backups.keep(chunks(String(count), '!'));
    clock.stepWall(12 * hourMs);
  }
  const broken = async function* () {
    yield Buffer.from('half');
    throw new Error('the leader is gone');
  };
  await expect(backups.keep(broken())).rejects.toThrow('the leader is gone');
  const names = (await readdir(directory)).sort();
  expect([names.length, names[0], names.at(-1)]).toEqual([
    14,
    '2026-12-02T00-00-00Z.backup',
    '2026-12-08T12-00-00Z.backup',
  ]);
  expect(await readFile(join(directory, names[0] ?? ''), 'utf8')).toBe('2!');
});
