/** What a node reads of its real folders, and when. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { silentLog } from '../../../lib/log.ts';
import { realClock } from '../../../lib/real.ts';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { VolumeRecords } from '../../storage/volume-records.ts';
import { Volumes } from '../../storage/volumes.ts';
import { VolumeReports } from './reports.ts';

/** A node with the volume `used`, which a task has, and `count` others. */
async function nodeWith(count: number) {
  const directory = mkdtempSync(join(tmpdir(), 'tsc-reports-'));
  const make = (name: string) => mkdirSync(join(directory, name, '_data'), { recursive: true });
  for (const name of ['used', ...Array.from({ length: count }, (_, index) => `v${index}`)]) make(name);
  const clock = new VirtualClock();
  const volumes = new Volumes({ directory, clock: realClock });
  const pending = new Set<Promise<unknown>>();
  for (const method of ['names', 'list']) {
    const call = volumes[method].bind(volumes);
    volumes[method] = (...given) => {
      const result = call(...given).finally(() => pending.delete(result));
      pending.add(result);
      return result;
    };
  }
  const facts = vi.spyOn(VolumeRecords.prototype, 'facts');
  const node = { directory, make, volumes, reported: new Map() };
  const send = (report) => Boolean((node.reported = new Map(report.volumes.map((one) => [one.name, one]))));
  const reports = new VolumeReports({ volumes, listUsed: () => ['used'], clock, log: silentLog, send });
  onTestFinished(() => (reports.stop(), facts.mockRestore(), rmSync(directory, { recursive: true })));
  /** Lets the time pass, and returns the names of the volumes that were read. */
  const pass = async (seconds: number) => {
    facts.mockClear();
    for (let passed = 0; passed <= seconds; passed++) {
      await clock.advance(passed === 0 ? 0 : 1_000);
      while (pending.size > 0) await Promise.all(pending).then(() => clock.advance(0));
    }
    return facts.mock.calls.flat(2);
  };
  reports.again();
  await pass(0);
  return Object.assign(node, { reports, pass });
}

test.each([2, 20])('at rest, %i unused volumes are read only every five minutes', async (count) => {
  const node = await nodeWith(count);
  expect(await node.pass(290)).toEqual(Array(29).fill('used'));
  expect(await node.pass(10)).toHaveLength(count + 1);
  expect([await node.pass(10), node.reported.size]).toEqual([['used'], count + 1]);
});

test('the next look notices a disk that comes late, one that a task loses, and a folder that goes', async () => {
  const node = await nodeWith(1);
  mkdirSync(join(node.directory, 'late'));
  await node.pass(20);
  expect([...node.reported.keys()].sort()).toEqual(['used', 'v0']);
  node.make('late');
  for (const path of ['used/_data', 'v0']) rmSync(join(node.directory, path), { recursive: true });
  await node.pass(10);
  expect([...node.reported.keys()]).toEqual(['late']);
});

test('a task that has come and gone between two looks has only its own volume read', async () => {
  const node = await nodeWith(3);
  const mount = { at: 0, labels: {}, target: '/d', copy: false, subpath: '', isAnonymous: false };
  await node.volumes.use({ ...mount, name: 'v1', taskId: 't', slot: 'job.1' }, async () => {});
  await node.volumes.release('t');
  expect([await node.pass(2), node.reported.get('v1').usedBy]).toEqual([['used', 'v1'], 'job.1']);
});

test('a change inside an unused volume is reported when the node is asked', async () => {
  const node = await nodeWith(1);
  const mark = { state: 'old', moveId: 'move' };
  writeFileSync(join(node.directory, 'v0/mark.json'), JSON.stringify(mark));
  node.reports.readAgain();
  await node.pass(2);
  expect(node.reported.get('v0').mark).toEqual(mark);
  // An old copy takes no stamp, so it must not be read for one at each look.
  node.reports.setStamps([{ volume: 'v0', stamp: { lineage: 'c', generation: 1, supersededBy: 2 } }]);
  await node.pass(0);
  expect(await node.pass(10)).toEqual(['used']);
});

test.each([1, 400])(
  'a volume that is copied in by hand has its stamp at the next look, after %i s',
  async (seconds) => {
    const node = await nodeWith(1);
    node.make('db');
    node.reports.readAgain(true, ['db']); // as the watch of the folder does
    await node.pass(seconds);
    expect(node.reported.get('db')).not.toHaveProperty('stamp');
    const stamp = { lineage: 'c', generation: 7 };
    writeFileSync(join(node.directory, 'db/generation.json'), JSON.stringify(stamp));
    await node.pass(10);
    expect(node.reported.get('db').stamp).toEqual(stamp);
  },
);

test('a copy whose stamp comes first is read for five minutes, and then rests like the others', async () => {
  const node = await nodeWith(1);
  node.make('db');
  writeFileSync(join(node.directory, 'db/generation.json'), JSON.stringify({ lineage: 'c', generation: 7 }));
  await node.pass(60);
  const mark = { state: 'old', moveId: 'move' };
  writeFileSync(join(node.directory, 'db/mark.json'), JSON.stringify(mark));
  await node.pass(10);
  expect(node.reported.get('db').mark).toEqual(mark);
  await node.pass(250);
  expect(await node.pass(10)).toEqual(['used']);
});
