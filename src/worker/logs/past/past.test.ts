import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { silentLog } from '../../../lib/log.ts';
import { realClock } from '../../../lib/real.ts';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { pastFilesMax } from '../../../model/log-read.ts';
import { TaskLog } from '../task-log.ts';
import { chooseRemovals, requestGroups } from './budget.ts';
import { DroppedTasks } from './dropped-tasks.ts';
import { PastFolder } from './folder.ts';

const dayMs = 86_400_000;

describe('the budget', () => {
  const file = (group: string, at: number, blocks = 1) => ({
    name: `${at}`,
    group,
    addedAt: at,
    writtenAt: at,
    bytes: blocks * 4096,
  });

  test('ordinary requests go first, and then the oldest logs of the largest service', () => {
    const { failed, ordinary } = requestGroups;
    const files = [
      file('small', 1),
      file(failed, 2),
      file('large', 3, 2),
      file('large', 4, 2),
      file(ordinary, 5),
      file(ordinary, 6),
    ];
    const listRemoved = (blocks: number) =>
      chooseRemovals(files, 0, blocks * 4096)
        .map(({ name }) => name)
        .join('');
    expect([8, 7, 6, 4, 2, 0].map(listRemoved)).toEqual(['', '5', '56', '356', '3456', '123456']);
  });

  test('a service that keeps crashing pushes out only its own files', () => {
    const crashes = Array.from({ length: pastFilesMax }, (_, at) => file('crashing', at + 3));
    expect(chooseRemovals([file('web', 1), file(requestGroups.ordinary, 2), ...crashes], 0, 1e12)).toEqual(
      crashes.slice(0, 2),
    );
  });
});

async function createNode(timers = new VirtualClock()) {
  const root = mkdtempSync(join(tmpdir(), 'tsc-past-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const directory = join(root, 'past');
  const clock = { ...realClock, now: () => Date.now() + node.aheadMs, timer: timers.timer.bind(timers) };
  const node = {
    directory,
    aheadMs: -dayMs,
    freeBytes: 5e9,
    present: [],
    folder: undefined as PastFolder,
    past: undefined as DroppedTasks,
    async restart() {
      const measureDisk = async () => ({ freeBytes: node.freeBytes, totalBytes: 10e9 });
      node.folder = new PastFolder({ directory, clock, log: silentLog, measureDisk });
      await node.folder.open();
      node.past = new DroppedTasks(node.folder, () => node.present);
    },
    async run(id: string, serviceId: string, output: string) {
      mkdirSync(join(root, id));
      writeFileSync(join(root, id, 'stdout'), output);
      const log = new TaskLog({ directory: join(root, id), clock, log: silentLog, fileBytesMax: 1_000, filesMax: 3 });
      await log.salvage();
      await log.close();
      return { task: { id, serviceId, slot: 2 }, log };
    },
    async drop(id: string, serviceId: string, output: string) {
      const { task, log } = await node.run(id, serviceId, output);
      await node.past.keep(task, log.files);
    },
    /** `isWhole`: for the last hour. */
    async read(serviceId: string, more = {}, listedIds = []) {
      const query = { stdout: true, stderr: true, follow: false, tail: -1, since: 1, until: 0, ...more };
      let text = '';
      for await (const lines of node.past.read({ serviceId, listedIds }, query, new AbortController().signal))
        text += lines.map((line) => line.text).join('');
      return { text, isWhole: (await node.past.findWholeSince({ serviceId, listedIds }, 1)) < Date.now() - 3600_000 };
    },
  };
  await node.restart();
  node.aheadMs = 0;
  return node;
}

const count = (lines: number) => Array.from({ length: lines }, (_, at) => `${at}\n`).join('');

test('the files of a dropped task are read in order after a restart, until seven days have passed', async () => {
  const node = await createNode();
  await node.drop('t1', 'web', count(25));
  await node.drop('t2', 'db', 'other\n');
  node.aheadMs = 6.9 * dayMs;
  await node.restart();
  expect(await node.read('web')).toEqual({ text: count(25), isWhole: true });
  expect(await node.read('web', { tail: 1 })).toMatchObject({ text: '24\n' });
  expect(await node.read('web', { until: 2 })).toMatchObject({ text: '' });
  node.aheadMs = 7.1 * dayMs;
  await node.folder.sweep();
  await node.restart();
  expect(await node.read('web')).toEqual({ text: '', isWhole: false });
});

test('a node on which nothing happens keeps deleting what has expired', async () => {
  const timers = new VirtualClock();
  const node = await createNode(timers);
  for (const id of ['t1', 't2']) {
    node.aheadMs = 0;
    await node.drop(id, 'web', 'a visitor\n');
    expect(await node.read('web')).toMatchObject({ text: 'a visitor\n' });
    node.aheadMs = 7.1 * dayMs;
    await timers.advance(60_000);
    await expect.poll(() => readdirSync(node.directory).filter((name) => name.includes(id))).toEqual([]);
  }
});

test('a task that is still here is read unless it is listed, and its rotation counts as a loss', async () => {
  const node = await createNode();
  node.present = [await node.run('t1', 'web', count(100))];
  expect(await node.read('web')).toEqual({ text: expect.stringMatching(/99\n$/), isWhole: false });
  expect(await node.read('web', {}, ['t1'])).toEqual({ text: '', isWhole: false });
  expect(await node.read('db')).toEqual({ text: '', isWhole: true });
});

test("a removed service's logs go, and no others", async () => {
  const node = await createNode();
  for (const name of ['web', 'db']) await node.drop(name, name, 'line\n');
  await node.past.configure(7 * dayMs, ['web']);
  await node.restart();
  expect(node.past.listServices()).toEqual(['db']);
});

test.each([
  ['the setting is off', (node) => node.past.configure(0, [])],
  ['the node has left', (node) => node.past.clear()],
  ['the disk is full', (node) => Object.assign(node, { freeBytes: 0.99e9 })],
])('nothing is kept when %s, and readers hear of it', async (_, change) => {
  const node = await createNode();
  await node.drop('t1', 'web', 'before\n');
  await change(node);
  await node.restart();
  await node.drop('t2', 'db', 'after\n');
  expect(readdirSync(node.directory)).toEqual(['state.json']);
  for (const name of ['web', 'db']) expect(await node.read(name)).toEqual({ text: '', isWhole: false });
});

test.each(['', '{"retent', 'null', '{"retentionMs":"x"}'])('the state %j costs no line', async (state) => {
  const node = await createNode();
  await node.drop('t1', 'web', 'line\n');
  writeFileSync(join(node.directory, 'state.json'), state);
  await node.restart();
  expect(await node.read('web')).toEqual({ text: 'line\n', isWhole: false });
});

test('past logs stay on a disk from which images are removed', async () => {
  const node = await createNode();
  await node.drop('t1', 'web', 'line\n');
  node.freeBytes = 1e9;
  await node.folder.sweep();
  expect(await node.read('web')).toEqual({ text: 'line\n', isWhole: true });
});
