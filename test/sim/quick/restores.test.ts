/** The disks are further than a restored store. `Files` checks what each container finds. */
import { expect, test } from 'vitest';
import { withBackup } from '../backup-run.ts';
import { Run, specOf, withDb } from '../run.ts';

async function emptyCluster(): Promise<Run> {
  const run = new Run(2);
  await run.world.setUp();
  return run;
}

/** No task may start while the host with the files is off. */
async function findsFilesOn(run: Run, name: string, restore: () => Promise<unknown>): Promise<void> {
  const host = run.host(name);
  host.powerOff();
  const before = host.volumes.disk.contents.get('data');
  await restore();
  await run.world.pass(45_000);
  expect(run.at()).toBeUndefined();
  host.start();
  await run.until('all runs', () => run.world.wrongService() === undefined);
  expect(host.volumes.disk.contents.get('data')).not.toBe(before);
}

test('a database that is newer than the backup is deployed before its node has reported', async () => {
  const run = await emptyCluster();
  const restore = await run.backUp();
  await run.put(specOf('db'));
  await findsFilesOn(run, run.at() ?? '', () => restore().then(() => run.put(specOf('db'))));
});

test('a drain moves the volume of a service without a task, although the backup has no claim of it', async () => {
  const run = await emptyCluster();
  const restore = await run.backUp();
  await run.put(specOf('db', ['data'], ['node.hostname==a1']));
  await restore();
  await run.world.pass(10_000);
  await run.put(specOf('db', ['data'], [], { Mode: { Replicated: { Replicas: 0 } } }));
  await run.set('a1', 'drain');
  await run.reaches('done');
  await run.put(specOf('db'));
  expect(run.at()).toBe(run.moves.at(-1).to);
});

test('a later copy on a third node wins, although the move of the backup waits for a dead one', async () => {
  const run = await withDb();
  await run.until('it runs', () => run.at() === 'a1');
  run.host('a2').volumes.passMs = 3_000;
  await run.move('a2');
  const restore = await run.backUp();
  await run.until('it runs', () => run.at() === 'a2');
  await run.move('a3');
  await run.until('it runs', () => run.at() === 'a3');
  run.host('a1').powerOff();
  await restore();
  await run.world.pass(45_000);
  expect(run.view.get('move', run.moves[0].id).phase).toBe('copying');
  expect(run.at()).toBe('a3');
});

test('no task starts on the copy of the backup while a forgotten move has later files', async () => {
  const run = await withDb();
  await run.until('it runs', () => run.at() === 'a1');
  const restore = await run.backUp();
  run.host('a1').powerOff();
  await run.world.pass(10_000);
  run.host('a3').volumes.disk.import('data', 'the archive');
  run.world.files.giveUp('data', { text: 'the archive' }).replaced();
  await run.call('volume.adopt', { name: 'data', node: 'a3', dryRun: false });
  await run.until('it runs', () => run.at() === 'a3');
  run.host('a2').volumes.passMs = 3_000;
  await run.move('a2');
  await run.until('its source is marked', () => run.view.get('node', 'a3').volumes.some(({ mark }) => mark));
  run.host('a3').crash();
  await restore();
  await run.put(specOf('db', ['data'], [], { Mode: { Replicated: { Replicas: 0 } } }), 0);
  run.host('a1').start();
  await run.put(specOf('db'));
  run.host('a3').start();
  await run.until('it runs', () => run.at());
  expect(run.at()).toBe('a3');
});

test('a service whose first task had no node in the backup finds its volume', async () => {
  const run = await emptyCluster();
  for (const { name } of run.world.agents) await run.set(name, 'pause');
  await run.put(specOf('db'));
  const restore = await run.backUp();
  await run.set('a3', 'active');
  await run.until('it runs', () => run.at() === 'a3');
  await findsFilesOn(run, 'a3', async () => {
    await restore();
    for (const { name } of run.world.agents) await run.set(name, 'active');
  });
});

test.each([
  ['a job', { ReplicatedJob: {} }, 'on-failure'],
  ['a service that never restarts', { Replicated: { Replicas: 1 } }, 'none'],
] as const)('%s finds a volume that was moved and pruned since the backup', async (_, Mode, Condition) => {
  const run = await emptyCluster();
  const { TaskTemplate, ...spec } = specOf('db', ['data'], [], { Mode });
  run.world.slowContainers = true;
  await run.put({ ...spec, TaskTemplate: { ...TaskTemplate, RestartPolicy: { Condition } } }, 0);
  const restore = await run.backUp();
  expect(run.world.files.hostsWith('data')).toBeUndefined();
  run.world.slowContainers = false;
  await run.until('it runs', () => run.at());
  const from = run.at() ?? '';
  const to = from === 'a2' ? 'a3' : 'a2';
  await run.call('service.remove', { id: run.view.serviceByName('db')?.id ?? '' });
  await run.world.pass(10_000);
  expect(await run.move(to)).toBe('');
  await run.reaches('done');
  expect(await run.call('volume.remove', { name: 'data', node: from, force: false })).toBe('');
  await findsFilesOn(run, to, restore);
});

test.each(['up', 'off'])('an import outranks the copy of a node that had died, with its own node %s', async (state) => {
  const run = await withDb();
  const restore = await run.backUp();
  run.host('a1').powerOff();
  await run.world.pass(10_000);
  run.host('a3').volumes.disk.import('data', 'the archive');
  run.world.files.giveUp('data', { text: 'the archive' }).replaced();
  expect(await run.call('volume.adopt', { name: 'data', node: 'a3', dryRun: false })).toBe('');
  await run.until('it runs', () => run.at() === 'a3');
  run.host('a1').start();
  await run.world.pass(15_000);
  if (state === 'off') await findsFilesOn(run, 'a3', restore);
  else await restore().then(() => run.world.pass(45_000));
  expect(run.at()).toBe('a3');
});

test('a node that was down in the backup returns first, and has never heard of the import', async () => {
  const run = await withDb();
  run.host('a1').powerOff();
  await run.world.pass(10_000);
  const restore = await run.backUp();
  run.host('a3').volumes.disk.import('data', 'the archive');
  run.world.files.giveUp('data', { text: 'the archive' }).replaced();
  expect(await run.call('volume.adopt', { name: 'data', node: 'a3', dryRun: false })).toBe('');
  await run.until('it runs', () => run.at() === 'a3');
  run.host('a3').powerOff();
  await restore();
  run.host('a1').start();
  await run.world.pass(60_000);
  expect(run.at()).toBeUndefined();
  run.host('a3').start();
  await run.until('it is back', () => run.at() === 'a3');
});

test.each(['copying', 'stopping', 'verifying', 'switched'] as const)(
  'a move that the backup lacks is cut off while %s',
  async (phase) => {
    const run = await withDb({ volumes: ['data', 'log'] });
    const restore = await run.backUp();
    await run.move('a2');
    await run.reaches(phase);
    if (phase === 'verifying') await run.world.pass(500); // only the first volume is marked
    await restore();
    await run.world.pass(45_000);
    expect(run.world.wrongService()).toBeUndefined();
  },
);

test.each(['volume restore', 'task move'])(
  '%s is not refused for a constraint that the service has dropped',
  async (verb) => {
    const run = await withBackup();
    if (verb === 'task move') {
      run.world.files.giveUp('data', { text: '' });
      expect(await run.call('task.move', { task: 'db.1', node: 'a2', withoutData: true })).toBe('');
    } else expect((await run.restore('data', { force: true, node: 'a2' })).Failures).toEqual([]);
    await run.until('db runs on a2', () => run.at() === 'a2');
  },
);
