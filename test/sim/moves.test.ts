/** Volumes move while their containers write. Every write checks that it finds all earlier ones. */
import { describe, expect, test } from 'vitest';
import { ClusterError } from '../../src/lib/errors.ts';
import { keepsTask } from '../../src/manager/volumes/decide.ts';
import { TaskState } from '../../src/model/task-state.ts';
import { hasEnded } from '../../src/model/volumes/move.ts';
import { Run, specOf, withDb } from './run.ts';

test('the writes notice a copy that lacks a byte', async () => {
  const run = await withDb();
  await run.move('a2');
  await run.reaches('switched');
  const { contents } = run.host('a2').volumes.disk;
  contents.set('data', contents.get('data')?.slice(1) ?? '');
  await expect(run.world.pass(10_000)).rejects.toThrow('on a2) sees rite');
});

describe.each(['copying', 'stopping', 'verifying', 'switched'] as const)('in the phase %s', (phase) => {
  test.each(['leader', 'a1', 'a2'])('the task keeps its data when %s loses power', async (victim) => {
    const run = await withDb();
    await run.move('a2');
    await run.reaches(phase);
    if (victim === 'leader') run.world.leader()?.crash();
    else run.host(victim).powerOff();
    await run.world.pass(20_000);
    const home = victim === 'leader' || phase === 'switched' ? 'a2' : 'a1';
    if (victim === home) run.host(victim).start();
    await run.reaches(home === 'a2' ? 'done' : 'failed');
    await run.until('it runs', () => run.at() === home);
    await run.world.pass(1_000);
  });
});

test.each([
  ['full', 'too full'],
  ['corrupt', 'differs'],
] as const)('a target that is %s in the last pass sends the task back, and is cleaned', async (fault, why) => {
  const run = await withDb();
  await run.move('a2');
  await run.reaches('stopping');
  run.host('a2').volumes.fault = fault;
  await run.reaches('failed');
  expect(run.moves[0]?.error).toContain(why);
  await run.until('it is back', () => run.at() === 'a1' && run.view.get('node', 'a2')?.volumes === undefined);
});

test.each(['fails', 'loses its source'])('a move back that %s keeps the old copy', async (how) => {
  const run = await withDb();
  await run.move('a2');
  await run.until('it runs', () => run.at() === 'a2');
  const { volumes } = run.host('a1');
  const old = volumes.disk.contents.get('data');
  await run.move('a1');
  await run.reaches('stopping');
  if (how === 'fails') volumes.fault = 'corrupt';
  else {
    run.host('a2').powerOff();
    await run.call('node.remove', { id: 'a2', force: true });
  }
  await run.reaches('failed');
  await run.world.pass(10_000);
  expect(volumes.disk.contents.get('data')).toBe(old);
  expect(run.view.get('node', 'a1')?.volumes).toMatchObject([{ mark: { state: how === 'fails' ? 'old' : 'partial' } }]);
  expect(run.at()).toBe(how === 'fails' ? 'a2' : undefined);
});

test('a folder that is away while its move is undone is the real one when it returns', async () => {
  const run = await withDb();
  const source = run.host('a1');
  run.host('a2').volumes.passMs = 10_000;
  await run.move('a2');
  await run.until('it is marked', () => run.view.get('node', 'a1')?.volumes?.[0]?.mark);
  const text = source.volumes.disk.contents.get('data');
  const putBack = source.volumes.disk.vanish('data');
  source.volumes.disk.contents.set('data', text); // the files are only out of the node's sight
  await run.move('a1');
  await run.reaches('failed');
  await run.world.pass(15_000);
  expect(run.at()).toBeUndefined();
  putBack();
  await run.until('it is back', () => run.at() === 'a1');
});

test('naming the source cancels a move, and nothing else may touch the volume meanwhile', async () => {
  const run = await withDb();
  run.host('a2').volumes.passMs = 10_000;
  await run.move('a2');
  await run.reaches('verifying');
  expect(await run.move('a3')).toContain('moving volume "data"');
  expect(await run.call('volume.remove', { name: 'data', node: 'a1', force: true })).toContain('moving volume');
  expect(await run.call('task.move', { task: 'db.1', node: 'a3', withoutData: true })).toContain('moving volume');
  await run.move('a1');
  await run.reaches('failed');
  await run.until('it is back', () => run.at() === 'a1');
});

test.each(['a drain', 'a constraint'])(
  '%s lets the task run during a copy that outlasts its deadlines',
  async (why) => {
    const more = { Labels: { 'tscluster.progress-deadline': '20s', 'tscluster.failover-delay': '1s' } };
    const run = await withDb({ more });
    run.host('a1').volumes.passMs = 90_000;
    await (why === 'a drain'
      ? run.set('a1', 'drain')
      : run.put(specOf('db', ['data'], ['node.hostname!=a1'], more), 0));
    await run.world.pass(40_000);
    expect(run.at()).toBe('a1');
    expect(run.waits()).toMatch(/^db.1 is moving volume "data" from node a1 to a.: copying/);
    run.host('a1').volumes.passMs = 100;
    await run.reaches('done');
    await run.world.pass(15_000);
    expect(run.at()).toBe(run.moves[0]?.to);
    expect(run.view.serviceByName('db')?.updateStatus?.state ?? 'completed').toBe('completed');
  },
);

test.each([
  ['pause', 'paused'],
  ['rollback', 'rollback_completed'],
] as const)(
  'a move keeps the release that runs in a slot whose update has ended in a %s',
  async (FailureAction, state) => {
    const more = { UpdateConfig: { FailureAction } };
    const run = await withDb({ more });
    // The first task is pinned to a1.
    await run.call('service.act', { verb: 'restart', of: 'service', id: 'db' });
    await run.world.pass(15_000);
    const spec = specOf('db', ['data'], [], more);
    spec.TaskTemplate.ContainerSpec.Image = 'registry.example/db:2';
    for (const { executor } of run.world.agents)
      executor.failImage('registry.example/db:2', new ClusterError('not_found', 'No such image'));
    await run.put(spec);
    expect([run.view.serviceByName('db').updateStatus.state, run.at()]).toEqual([state, 'a1']);
    expect(await run.move('a2')).toBe('');
    await run.until('it runs', () => run.at() === 'a2', 20_000);
  },
);

test('a task that has left for a move gives a later start no further attempts', async () => {
  const run = await withDb();
  await run.call('service.act', { verb: 'restart', of: 'service', id: 'db' });
  await run.world.pass(15_000);
  await run.move('a2');
  await run.reaches('stopping');
  await run.call('service.act', { verb: 'stop', of: 'service', id: 'db' });
  await run.world.pass(15_000);
  const spec = specOf('db');
  spec.TaskTemplate.ContainerSpec.Image = 'registry.example/db:2';
  spec.TaskTemplate.RestartPolicy = { Condition: 'none' };
  for (const { executor } of run.world.agents)
    executor.failImage('registry.example/db:2', new ClusterError('not_found', 'No such image'));
  await run.put(spec);
  await run.call('service.act', { verb: 'start', of: 'service', id: 'db' });
  await run.world.pass(30_000);
  const attempts = [...run.view.list('task')].filter((task) => task.spec.ContainerSpec.Image.endsWith(':2'));
  expect(attempts.map(({ status }) => status.state)).toEqual([TaskState.rejected]);
});

test('a drain that is taken back stops no task', async () => {
  const run = await withDb();
  run.host('a1').volumes.passMs = 5_000;
  const [first = ''] = [...run.host('a1').volumes.users].find(([, names]) => names.length > 0) ?? [];
  await run.set('a1', 'drain');
  await run.set('a1', 'active');
  await run.reaches('failed');
  expect(run.host('a1').executor.isRunning(first)).toBe(true);
});

test('a drain stops the task and waits while no other node fits', async () => {
  const run = await withDb({ withRsync: 1 });
  await run.set('a1', 'drain');
  await run.world.pass(40_000);
  expect(run.at()).toBeUndefined();
  expect(run.waits()).toMatch(/it is drained.*needs rsync/);
});

describe.each(['copying', 'verifying'] as const)('a drain whose move fails while %s', (phase) => {
  test.each(['too full', 'is down'])('runs the task on the old node, and tries again (%s)', async (why) => {
    const run = await withDb({ withRsync: 2, more: { Labels: { 'tscluster.failover-delay': '1s' } } });
    const target = run.host('a2');
    await run.set('a1', 'drain');
    await run.reaches(phase);
    if (why === 'is down') target.powerOff();
    else target.volumes.fault = 'full';
    await run.reaches('failed');
    await run.until('it is back', () => run.at() === 'a1', 5_000);
    const [id = ''] = run
      .host('a1')
      .executor.running()
      .filter((one) => run.view.get('task', one)?.serviceName === 'db');
    await run.world.pass(50_000);
    expect(run.host('a1').executor.isRunning(id)).toBe(true);
    expect(run.waits()).toContain('the volume cannot move');
    expect(keepsTask(run.view, run.moves.at(-1) ?? expect.fail())).toBe(true);
    target.volumes.fault = undefined;
    target.start();
    await run.until('it has moved', () => run.at() === 'a2');
  });
});

test.each(['copying', 'verifying', 'switched'] as const)('removing the target while %s undoes it', async (phase) => {
  const run = await withDb();
  await run.move('a2');
  await run.reaches(phase);
  run.host('a2').powerOff();
  await run.call('node.remove', { id: 'a2', force: true });
  await run.reaches('failed');
  await run.until('it is back', () => run.at() === 'a1');
});

test('a follower takes its own volume along, and runs on its old node while that fails', async () => {
  const run = await withDb();
  await run.put(specOf('side', ['cache'], ['node.services==db']));
  await run.move('a2');
  await run.until('it follows', () => run.moves[1]?.phase === 'stopping');
  run.host('a2').volumes.fault = 'corrupt';
  await run.reaches('failed');
  await run.until('it is back', () => run.at('cache') === 'a1', 5_000);
  run.host('a2').volumes.fault = undefined;
  await run.until('it has followed', () => run.at('cache') === 'a2');
  expect(run.at()).toBe('a2');
});

describe('after a restore', () => {
  test.each([
    ['before', ['a2'], false],
    ['before', ['a2'], true],
    ['copying', ['a2', 'a3'], false],
    ['verifying', ['a2'], false],
    ['verifying', ['a2'], true],
    ['switched', ['a2', 'a3'], false],
    ['switched', ['a2', 'a1'], true],
  ] as const)('of a backup from %s a move to %j, the task finds its data (pruned: %s)', async (when, way, prunes) => {
    const run = await withDb();
    if (when !== 'before') await run.move('a2').then(() => run.reaches(when));
    const restore = await run.backUp();
    for (const node of way) await run.move(node).then(() => run.until('it has moved', () => run.at() === node));
    await run.world.pass(1_000);
    const home = run.host(way.at(-1) ?? '');
    if (prunes) await run.call('volume.remove', { name: 'data', node: way.at(-2) ?? 'a1', force: false });
    home.powerOff();
    await restore();
    await run.world.pass(45_000);
    home.start();
    await run.until('it runs', () => run.at() === home.name);
    await run.world.pass(1_000);
  });

  describe.each([
    ['first', 'assigned'],
    ['first', 'running'],
    ['second', 'assigned'],
    ['second', 'starting'],
    ['second', 'running'],
  ] as const)('of a backup in which the %s task is just %s', (which, state) => {
    test.each(['stayed', 'moved', 'moved and was pruned'])('it finds a volume that %s', async (fate) => {
      const run = new Run(2);
      await run.world.setUp();
      if (which === 'second') await run.put(specOf('db'));
      const before = new Set([...run.view.list('task')].map(({ id }) => id));
      const task = () => [...run.view.list('task')].find((one) => one.serviceName === 'db' && !before.has(one.id));
      const [spec, old] = [specOf('db', ['data', 'log']), run.view.serviceByName('db')];
      const { backend } = run.world.leader()?.process?.manager ?? expect.fail();
      if (old === undefined) run.world.run(backend.call('service.create', { spec }));
      else run.world.run(backend.call('service.update', { id: old.id, version: old.meta.version, spec }));
      while ((task()?.status.state ?? 0) < TaskState[state]) await run.world.pass(1);
      const from = task()?.nodeId ?? '';
      const restore = await run.backUp();
      await run.world.pass(15_000);
      const to = fate === 'stayed' ? from : from === 'a2' ? 'a3' : 'a2';
      if (to !== from) await run.move(to).then(() => run.until('it has moved', () => run.at() === to));
      // The old node forgets the task.
      await run.put({ ...spec, Mode: { Replicated: { Replicas: to === from ? 1 : 0 } } });
      for (const name of fate.endsWith('pruned') ? ['data', 'log'] : [])
        expect(await run.call('volume.remove', { name, node: from, force: false })).toBe('');
      await restore();
      await run.world.pass(45_000);
      expect([run.at(), run.at('log')]).toEqual([to, to]);
    });
  });

  test.each(['copying', 'verifying', 'switched'] as const)('in the phase %s, the move ends', async (phase) => {
    const run = await withDb();
    await run.move('a2');
    await run.reaches(phase);
    await (await run.backUp())();
    await run.until('it runs', () => run.moves.every((move) => hasEnded(move.phase)) && run.at());
    await run.world.pass(1_000);
  });

  test('a task whose volume was deleted starts empty only when its owner says so', async () => {
    const run = await withDb();
    const restore = await run.backUp();
    await run.put(specOf('db', [], [], { Labels: { 'tscluster.leave-volume': 'data' } }));
    run.world.files.giveUp('data', { text: '' });
    expect(await run.call('volume.remove', { name: 'data', force: false })).toBe('');
    await restore();
    await run.until('it waits', () => run.waits().includes('folder is missing on node a1'));
    expect(await run.call('volume.remove', { name: 'data', node: 'a1', force: false })).toBe('');
    await run.until('it runs', () => run.at());
  });
});

test('a task that waits for its disk starts within seconds of a late mount', async () => {
  const run = await withDb();
  const host = run.host('a1');
  host.powerOff();
  const found = run.world.files.destroyed('data', host);
  const mount = host.volumes.disk.vanish('data');
  // The mount point stays, so the mount changes no name.
  host.volumes.disk.names = async () => ['data'];
  host.start();
  await run.until('it waits', () => run.waits().includes('folder is missing on node a1'));
  await run.world.pass(30_000);
  mount();
  found();
  await run.world.pass(13_000);
  expect(run.at()).toBe('a1');
});

test('a node reports within seconds that a running task has lost its disk', async () => {
  const run = await withDb();
  const host = run.host('a1');
  // To an agent that has just started, no folder is new, so only its tasks make it read one again.
  host.crash();
  host.start();
  await run.world.pass(20_000);
  const isReported = () => run.view.get('node', 'a1').volumes?.some(({ name }) => name === 'data') === true;
  expect([isReported(), run.at()]).toEqual([true, 'a1']);
  // The mount point stays, so the loss changes no name.
  host.volumes.disk.list = async () => [];
  await run.world.pass(13_000);
  expect(isReported()).toBe(false);
});

test('services that share a volume move together with all their volumes, or are named', async () => {
  const run = await withDb();
  await run.put(specOf('reader', ['data', 'index'], ['node.hostname!=a3']));
  expect(await run.move('a3')).toMatch(/reader\.1: .*constraints.*a3/);
  await run.move('a2');
  expect(run.moves).toMatchObject([{ volumes: ['data', 'index'], slots: ['db.1', 'reader.1'] }]);
  await run.until('both run', () => run.at('index') === 'a2' && run.world.wrongService() === undefined);
  await run.put(specOf('agent', ['data'], ['node.hostname==a2'], { Mode: { Global: {} } }));
  expect(await run.move('a1')).toContain('service agent uses "data"');
});

test('a service without tasks finds all its volumes after a move', async () => {
  const run = await withDb({ volumes: ['data', 'log'] });
  const Mode = { Replicated: { Replicas: 0 } };
  await run.put(specOf('db', ['data'], [], { Mode }));
  await run.world.pass(10_000);
  await run.put(specOf('db', ['data', 'log'], [], { Mode }));
  await run.move('a2');
  await run.reaches('done');
  await run.put(specOf('db', ['data', 'log']));
  expect(run.at('log')).toBe('a2');
});

test('a drain moves the volume of a scheduled job that has not run under its name yet', async () => {
  const run = await withDb();
  await run.call('service.remove', { id: run.view.serviceByName('db')?.id ?? '' });
  await run.put(
    specOf('report', ['data'], [], { Mode: { ReplicatedJob: {} }, Labels: { 'tscluster.schedule': '0 3 * * *' } }),
  );
  await run.set('a1', 'drain');
  await run.reaches('done');
  expect(run.moves).toMatchObject([{ volumes: ['data'], slots: ['report.0'] }]);
});

test('replicas with one folder follow a new constraint together', async () => {
  const run = new Run(2);
  await run.world.setUp();
  for (const host of ['a1', 'a2']) {
    const spec = specOf('site', ['data'], [`node.hostname==${host}`], { Mode: { Replicated: { Replicas: 2 } } });
    const VolumeOptions = { Labels: { 'tscluster.one-node': 'true' } };
    Object.assign(spec.TaskTemplate.ContainerSpec.Mounts[0], { VolumeOptions });
    await run.put(spec);
    await run.until('both run', () => run.at() === host && run.world.wrongService() === undefined);
  }
  expect(run.moves).toHaveLength(1);
});

test('two volumes meet on a third node if one node is drained and the other has files in the way', async () => {
  const run = await withDb();
  await run.put(specOf('logger', ['log'], ['node.hostname==a2']));
  for (const name of ['db', 'logger']) await run.call('service.remove', { id: run.view.serviceByName(name)?.id ?? '' });
  run.host('a2').volumes.disk.import('data', 'other files');
  await run.set('a1', 'drain');
  await run.put(specOf('db', ['data', 'log']));
  await run.until('it runs', () => run.world.wrongService() === undefined);
  expect(['a3', 'a4', 'a5']).toContain(run.at());
});

test('a one-off command does not give its service a new copy of a volume that is on another node', async () => {
  const run = await withDb();
  await run.put(specOf('logger', ['log'], ['node.hostname==a2']));
  await run.until('both run', () => run.world.wrongService() === undefined);
  const Mode = { Replicated: { Replicas: 0 } };
  await run.put(specOf('db', ['data'], [], { Mode }));
  await run.world.pass(10_000);
  await run.put(specOf('db', ['data', 'log'], [], { Mode }));
  const command = { Args: ['true'], Tty: false, OpenStdin: false };
  expect(await run.call('service.oneOff', { service: run.view.serviceByName('db').id, command })).toBe('');
  await run.world.pass(5_000);
  const holders = [...run.view.list('node')].filter(({ claims }) => claims?.some(({ volume }) => volume === 'log'));
  expect(holders.map(({ id }) => id)).toEqual(['a2']);
});

test('after a recovery, an old copy is not offered while a node that may have the later files is silent', async () => {
  const run = await withDb();
  await run.until('it runs', () => run.at() === 'a1');
  const restore = await run.backUp();
  await run.move('a2');
  await run.until('it runs', () => run.at() === 'a2');
  run.host('a2').powerOff();
  await restore();
  await run.world.pass(45_000);
  expect(run.waits()).toContain('the later files may be on node a2; start node a2');
  expect(run.waits()).not.toContain('mark.json');
});

test('no task starts on the old copy, even when the real one is gone', async () => {
  const run = await withDb();
  await run.move('a2');
  await run.until('it runs', () => run.at() === 'a2');
  expect(await run.call('task.move', { task: 'db.1', node: 'a1', withoutData: false })).toContain('that a move left');
  await run.put(specOf('agent', ['data'], ['node.hostname==a1'], { Mode: { Global: {} } }));
  run.host('a2').powerOff();
  await run.call('node.remove', { id: 'a2', force: true });
  await run.world.pass(20_000);
  expect(run.at()).toBeUndefined();
  expect(run.waits()).toMatch(
    /only as a copy that a move left\); if host a2 still exists, .*; to use the old copy on node a1, .* worker\/volumes\/data\/mark.json/,
  );
});

test.each([
  ['a2', 'a3'],
  ['a3', 'a2'],
])('of the old copies that moves to %s and %s left, a task waits on the newer one', async (second, third) => {
  const run = await withDb();
  for (const node of [second, third, 'a4']) {
    await run.move(node);
    await run.until('it runs', () => run.at() === node);
  }
  run.host('a4').powerOff();
  await run.call('node.remove', { id: 'a4', force: true });
  await run.world.pass(20_000);
  expect(run.waits()).toContain(`waiting for node ${third}, which has its volume "data" (but only as a copy`);
});

test('an exclusive database keeps its lease when its agent has lost its tasks', async () => {
  const run = await withDb({ more: { Labels: { 'tscluster.exclusive': 'true' } } });
  await run.until('it runs', () => run.world.wrongService() === undefined);
  const host = run.host('a1');
  const before = host.executor.running();
  host.loseDisk();
  host.start();
  await run.world.pass(30_000);
  expect(host.executor.running()).toEqual(before);
});
