/** Plain folders. What needs a mount is in `test/contract/volumes.test.ts`. */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { realClock } from '../../lib/real.ts';
import { Volumes } from './volumes.ts';

function node() {
  const directory = mkdtempSync(join(tmpdir(), 'tsc-volumes-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const volumes = new Volumes({ directory, clock: realClock });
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

test('the answer about one volume says that it is empty, but not if it has an empty file', async () => {
  const { volumes, write } = node();
  const file = await write('data', 'task');
  writeFileSync(file, '');
  expect((await volumes.list(false, 'data'))[0]).not.toHaveProperty('isEmpty');
  rmSync(file);
  expect(await volumes.list(false, 'data')).toMatchObject([{ isEmpty: true }]);
});
