/** Plain folders. What needs a mount is in `test/contract/quick/volumes.test.ts`. */
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { ClusterError } from '../../lib/errors.ts';
import { type Log, silentLog } from '../../lib/log.ts';
import { realClock } from '../../lib/real.ts';
import * as programs from '../system/run.ts';
import { Volumes } from './volumes.ts';

function node(log: Log = silentLog) {
  const directory = mkdtempSync(join(tmpdir(), 'tsc-volumes-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const volumes = new Volumes({ directory, clock: realClock, log });
  /** The task writes a file. Returns its path. */
  const write = async (name: string, taskId: string, isAnonymous = false) => {
    const mount = { at: 0, labels: {}, target: '/data', copy: false, subpath: '' };
    const file = join(await volumes.use({ name, taskId, slot: 'db.1', isAnonymous, ...mount }, async () => {}), 'rows');
    writeFileSync(file, 'rows');
    return file;
  };
  return { directory, volumes, write };
}

test('a volume is not removed under its task, nor by a daemon that has started since', async () => {
  const { directory, volumes, write } = node();
  const file = await write('data', 'task');
  const restarted = new Volumes({ directory, clock: realClock, earlierUsersOf: async () => ['task'] });
  for (const one of [volumes, restarted]) await expect(one.remove('data')).rejects.toThrow('volume is in use - [task]');
  expect(existsSync(file)).toBe(true);
  await volumes.release('task');
  expect([await volumes.remove('data'), existsSync(file)]).toEqual([true, false]);
});

test("a task takes its anonymous volumes along, but no named one that begins with the task's id", async () => {
  const { volumes, write } = node();
  // As the source `{{.Task.ID}}-data` names it.
  const files = [await write('task-0', 'task', true), await write('task-data', 'task')];
  await volumes.removeOf('task');
  expect(files.map((file) => existsSync(file))).toEqual([false, true]);
});

/** Holds each program until the test resolves or rejects its `turn`. */
function holdPrograms() {
  const { runUnqueued } = programs;
  const held: { readonly words: readonly unknown[]; readonly turn: PromiseWithResolvers<void> }[] = [];
  const spy = vi.spyOn(programs, 'runUnqueued').mockImplementation(async (program, args, options) => {
    const turn = Promise.withResolvers<void>();
    held.push({ words: [program, ...args], turn });
    await turn.promise;
    return runUnqueued(program, args, options);
  });
  onTestFinished(() => spy.mockRestore());
  return () => vi.waitUntil(() => held.shift(), { interval: 1, timeout: 60_000 });
}

test('a volume is kept only once its files are synced, and a sync that has failed is repeated', async () => {
  const { volumes, write } = node();
  const file = await write('task-0', 'task', true);
  const nextProgram = holdPrograms();
  const failed = volumes.keep('task-0');
  (await nextProgram()).turn.reject(new Error('sync: Input/output error'));
  await expect(failed).rejects.toThrow('Input/output error');

  const kept = volumes.keep('task-0');
  const sync = await Promise.race([nextProgram(), kept]);
  expect(sync?.words).toEqual(['sync', '-f', dirname(file)]);
  sync.turn.resolve();
  await kept;
  await volumes.removeOf('task');
  expect(existsSync(file)).toBe(true);
});

/** Removes a volume of many files whose first `rm` runs out of time. Returns the second `rm`. */
async function removeSlowly({ volumes, write }: ReturnType<typeof node>) {
  const file = await write('data', 'task');
  for (let at = 0; at < 100; at++) writeFileSync(`${file}.${at}`, '');
  await volumes.release('task');
  const nextProgram = holdPrograms();
  const removed = volumes.remove('data');
  (await nextProgram()).turn.reject(new ClusterError('deadline', 'killed, no answer in 5 s'));
  expect([await removed, await volumes.list(false)]).toEqual([true, []]);
  return nextProgram();
}

test('a slow deletion goes on in the background, and spares a new volume of that name', async () => {
  const host = node();
  const rest = await removeSlowly(host);
  const file = await host.write('data', 'task');
  rest.turn.resolve();
  await expect.poll(() => readdirSync(join(host.directory, '.imports'))).toEqual([]);
  expect(readdirSync(dirname(file))).toEqual(['rows']);
});

test('a deletion that fails in the background is logged, and the next daemon completes it', async () => {
  const warn = vi.fn();
  const host = node({ ...silentLog, warn });
  (await removeSlowly(host)).turn.reject(new Error('rm: Input/output error'));
  await expect.poll(() => JSON.stringify(warn.mock.calls)).toMatch(/are left.*\.imports.*Input\/output error/);
  vi.mocked(programs.runUnqueued).mockRestore();
  void new Volumes({ directory: host.directory, clock: realClock });
  await expect.poll(() => readdirSync(host.directory)).toEqual([]);
});

test("a folder of a volume or bind has no files if it has only placeholders, and a link's target stays unknown", async () => {
  const { volumes, write } = node();
  const root = dirname(await write('data', 'task'));
  for (const folder of ['uploads', 'new/empty']) mkdirSync(join(root, folder), { recursive: true });
  for (const file of ['uploads/a', 'new/.gitkeep']) writeFileSync(join(root, file), '');
  symlinkSync(join(root, 'new'), join(root, 'link'));
  const expected = { uploads: true, new: false, missing: false, 'link/missing': true, '../missing': true };
  for (const [folder, hasFiles] of Object.entries(expected)) {
    const [{ isEmpty = false }] = await volumes.list(false, 'data', folder);
    expect([folder, await volumes.hasBindFiles(root, folder), !isEmpty]).toEqual([folder, hasFiles, hasFiles]);
  }
  expect([await volumes.hasBindFiles(root), await volumes.hasBindFiles(join(root, 'new'))]).toEqual([true, false]);
});

test('the answer about one volume says that it is empty, but not if it has an empty file', async () => {
  const { volumes, write } = node();
  const file = await write('data', 'task');
  writeFileSync(file, '');
  expect((await volumes.list(false, 'data'))[0]).not.toHaveProperty('isEmpty');
  rmSync(file);
  expect(await volumes.list(false, 'data')).toMatchObject([{ isEmpty: true }]);
});
