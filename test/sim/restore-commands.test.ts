/** What the commands that give up files tell their user, and whether it is true. */

import { describe, expect, test } from 'vitest';
import { withBackup } from './backup-run.ts';
import { Scene } from './scene.ts';
import { Shell } from './shell.ts';

describe('a command that gives up the copy of a down node says that its task may still run there', () => {
  const warning = 'node a1 is down, so db.1 may still run there';

  test.each(['volume restore -d data', 'task move --without-data db.1', 'volume rm -f --node a1 data', 'node rm a1'])(
    '%s',
    async (line) => {
      const run = await withBackup();
      await new Shell(run.world).ok('service restart db');
      await run.powerOff('a1');
      await run.world.pass(2_000);
      run.world.files.giveUp('data', { text: line.includes('restore') ? run.repository.archives()[0].text : '' });
      expect(await new Shell(run.world).ok(line)).toContain(`WARNING: ${warning}`);
    },
  );

  test('volume import', async () => {
    const run = await withBackup();
    await run.powerOff('a1');
    run.world.files.giveUp('data', { text: 'the archive' });
    run.host('a2').volumes.disk.import('data', 'the archive');
    let answer: { warnings: string[] } | undefined;
    const { backend } = run.world.leader().process.manager;
    run.world.run(backend.call('volume.adopt', { name: 'data', node: 'a2' }).then((given) => (answer = given)));
    await run.until('the leader answers', () => answer);
    expect(answer.warnings).toContainEqual(expect.stringContaining(warning));
  });
});

describe('the other volumes of a task', () => {
  test('are named by the remedy for a lost one, and by its restore before the hold begins', async () => {
    const run = await withBackup({ volumes: ['data', 'log'] });
    const advice = new RegExp(`also use log: .* stop db first, .* --at ${run.repository.runs[0].id}`);
    await run.powerOff('a1');
    await run.world.pass(2_000);
    expect(await new Shell(run.world).ok('service ls')).toMatch(advice);
    for (const { volumes } of run.world.agents) volumes.passMs = 20_000;
    const job = await run.begin({ kind: 'restore', of: { volume: 'data' } });
    await run.step(job, 'restoring');
    expect(job().Warnings).toContainEqual(expect.stringMatching(advice));
  });

  test('stop a restore that would leave them out, with or without --force, before any task stops', async () => {
    const run = await withBackup({ volumes: ['data', 'log'] });
    const tasks = () => [...run.view.list('task')].map(({ id, desired }) => [id, desired]);
    const before = tasks();
    for (const force of [false, true])
      expect((await run.restore('data', { force })).Failures).toEqual([expect.stringMatching(/use log.*--partial/)]);
    expect(tasks()).toEqual(before);
    expect((await run.restore('data', { force: true, partial: true })).Failures).toEqual([]);
  });

  test('come back one by one without a flag if all are lost, since the task waits for the last', async () => {
    const run = await withBackup({ volumes: ['data', 'log'] });
    await run.powerOff('a1');
    for (const volume of ['data', 'log']) expect((await run.restore(volume)).Failures).toEqual([]);
  });

  test('need no warning if the command restores them from the same backup', async () => {
    const run = await withBackup({ volumes: ['data', 'log'] });
    await run.powerOff('a1');
    expect(await run.restore('all')).toMatchObject({ Failures: [], Warnings: [expect.stringContaining('is down')] });
  });
});

test('the advice and the restore both say that no node has room for the task of a dead host', async () => {
  const scene = await Scene.make();
  const count = [...scene.view.list('node')].filter(({ spec }) => spec.Availability === 'active').length;
  await scene.sh('node update --availability pause a5');
  const flags = `--replicas ${count - 1} --replicas-max-per-node 1 --mount source=d-{{.Task.Slot}},target=/data app`;
  await scene.create('members', flags);
  await scene.runs('members', count - 1);
  await scene.setUpBackups();
  await scene.save();
  const { slot } = [...scene.view.tasksOfNode('a2')].find(({ serviceName }) => serviceName === 'members');
  await scene.powerOff('a2');
  await scene.world.pass(10_000);
  expect(await scene.sh('service ls')).toMatch(/before a restore, add a node or make room.*volume restore/);

  scene.world.restores.begin({ kind: 'restore', of: { volume: `d-${slot}` } });
  expect(await scene.sh(`volume restore -d d-${slot}`)).toContain(`WARNING: members.${slot} cannot start on node`);
  await scene.sh('node update --availability active a5');
  await scene.world.pass(20_000);
  const listing = await scene.sh('service ls');
  await scene.sh(/tscluster volume move \S+ a5/.exec(listing)?.[0] ?? expect.fail(listing));
  await scene.runs('members', count - 1);
});

test('a restore waits for the replica that it has restored, and for no other', async () => {
  const scene = await Scene.make();
  await scene.create('members', '--replicas 3 --mount source=d-{{.Task.Slot}},target=/data app');
  await scene.runs('members', 3);
  await scene.setUpBackups();
  await scene.save();
  const running = (slot: number) =>
    scene.view
      .tasksOfSlot(scene.view.serviceByName('members').id, slot)
      .filter(({ id, nodeId }) => nodeId !== '' && scene.host(nodeId).executor.isRunning(id));
  const crashThird = () => {
    for (const { id, nodeId } of running(3)) scene.host(nodeId).executor.exit(id, 1);
    scene.world.clock.timer(500, crashThird);
  };
  crashThird();
  const restore = (volume: string) => {
    scene.world.restores.begin({ kind: 'restore', of: { volume }, force: true });
    return scene.shell.run(`volume restore --force --timeout 20s ${volume}`);
  };
  expect(await restore('d-2')).toMatchObject({ code: 0, stderr: expect.stringContaining('converged') });
  expect(running(2)).toHaveLength(1);
  expect(await restore('d-3')).toMatchObject({ code: 1, stdout: expect.stringContaining('restored d-3') });
});

test('volume rm --force fails beside a silent node that is not down, and works when that is back', async () => {
  const run = await withBackup();
  const shell = new Shell(run.world);
  expect(await run.configure({ 'node-grace': '1m' })).toBe('');
  await shell.ok('service rm db');
  await run.world.pass(20_000);
  run.world.files.giveUp('data', { text: '' });
  run.world.network.cut('a1');
  const refusal = { code: 1, stderr: expect.stringContaining('it is left on a1') };
  expect(await shell.run('volume rm --force data')).toMatchObject(refusal);
  run.world.network.heal('a1');
  await run.world.pass(8_000);
  await shell.ok('volume rm --force data');
  expect(run.host('a1').volumes.disk.contents.has('data')).toBe(false);
});
