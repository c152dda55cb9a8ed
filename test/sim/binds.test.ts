/** The only replica of a service stays with the files of its binds. `Folders` objects to an empty start. */

import { expect, test } from 'vitest';
import type { Mount, ServiceSpec } from '../../src/model/spec.ts';
import { ClusterIndex, placeByVolumes } from '../../src/scheduler/index.ts';
import { localRoot, sharedRoot } from './folders.ts';
import { Run, specOf } from './run.ts';
import { Shell } from './shell.ts';

const path = `${localRoot}/web`;
const bind = (Source = path, Target = '/data'): Mount => ({ Type: 'bind', Source, Target });
const boundVolume: Mount = {
  Type: 'volume',
  Source: 'bound',
  Target: '/data',
  VolumeOptions: { DriverConfig: { Name: 'local', Options: { type: 'none', o: 'bind', device: path } } },
};

/** `web` runs on a1, and may run anywhere. */
class BindRun extends Run {
  readonly shell = new Shell(this.world);

  static async make(Mounts: Mount[] = [bind()], more: Partial<ServiceSpec> = {}, template = {}): Promise<BindRun> {
    const run = new BindRun(2);
    await run.world.setUp();
    for (const Constraints of [['node.hostname==a1'], []]) {
      const ContainerSpec = { Image: 'registry.example/web:1', Mounts };
      const TaskTemplate = { ContainerSpec, Placement: { Constraints }, ...template };
      await run.put(specOf('web', [], [], { TaskTemplate, ...more }), 5_000);
    }
    return run;
  }

  get tasks() {
    return [...this.view.tasksOfService(this.view.serviceByName('web').id)];
  }

  /** The hosts that run its containers. */
  get hosts(): readonly string[] {
    return this.world.agents.flatMap(({ name, executor }) =>
      this.tasks.some(({ id }) => executor.isRunning(id)) ? name : [],
    );
  }

  setFiles(host: string, hasFiles: boolean, at = path): void {
    this.world.folders.at(this.host(host).volumes.disk, at)[hasFiles ? 'add' : 'delete'](at);
  }

  async expectOn(hosts: readonly unknown[], afterMs: number): Promise<void> {
    await this.world.pass(afterMs);
    expect(this.hosts).toEqual(hosts);
  }

  async readProblems(): Promise<string> {
    const { stdout, stderr } = await this.shell.run('service ls');
    return stdout + stderr;
  }

  /** Runs the command in the text that gives the files up. */
  async follow(text: string): Promise<string> {
    this.world.folders.giveUp('web');
    return this.shell.ok(/tscluster task move --without-data [\w.]*\d/.exec(text)?.[0] ?? expect.fail(text));
  }
}

const elsewhere = [expect.not.stringMatching('a1')];

test.each([bind(), boundVolume])(
  'a task stays with its $Type on a crowded node, also after its removal',
  async (mount) => {
    const run = await BindRun.make([mount]);
    await run.put(specOf('crowd', [], ['node.hostname==a1'], { Mode: { Replicated: { Replicas: 6 } } }), 2_000);
    await run.shell.ok('service update --force web');
    const { spec } = run.view.serviceByName('web');
    await run.shell.ok('service rm web');
    const look = () => {
      const [{ executor }] = run.world.agents;
      const names = executor.running().map((id) => run.view.get('task', id)?.serviceName);
      if (names.filter((name) => name === 'web').length > 1) run.world.fail('two containers have the folder');
      run.world.clock.timer(20, look);
    };
    look();
    await run.put(spec, 8_000);
    expect(run.tasks).toMatchObject([{ nodeId: 'a1', runningSince: expect.any(Number) }]);
  },
);

test('it tries each node once, waits without using up its attempts, and comes home', async () => {
  const run = await BindRun.make([bind()], {}, { RestartPolicy: { MaxAttempts: 1 } });
  const seen = new Set<string>();
  const look = () => (run.tasks.map(({ nodeId }) => seen.add(nodeId)), run.world.clock.timer(20, look));
  look();
  run.host('a1').powerOff();
  await run.expectOn([], 30_000);
  expect([...seen].filter(Boolean)).toHaveLength(run.world.agents.length);
  expect(await run.readProblems()).toMatch(
    /web\.1 is waiting for its files in \/srv\/own\/web, which were on node a1 \(it is down\); to keep all data, start node a1/,
  );
  run.host('a1').start();
  await run.expectOn(['a1'], 15_000);
  expect(await run.readProblems()).not.toContain('web.1');
  expect((await run.shell.run('task move --without-data web.1')).stderr).toContain('does not wait for its data');
});

test('a task that waits does not start empty while its service is being removed', async () => {
  const run = await BindRun.make();
  await run.set('a1', 'drain');
  await run.world.pass(5_000);
  const task = run.tasks.find(({ nodeId }) => nodeId === '');
  await run.shell.ok('service rm web');
  const index = ClusterIndex.of(run.view.list('node'), [], 0);
  const context = { view: run.view, index, now: 0, spec: undefined };
  expect(placeByVolumes([task], context)).toEqual({ placed: [], waiting: [], free: [] });
});

test('it starts on the node to which its owner has copied the files', async () => {
  const run = await BindRun.make();
  await run.set('a1', 'drain');
  await run.expectOn([], 40_000);
  for (const { name } of run.world.agents.slice(1)) run.setFiles(name, true);
  await run.expectOn(elsewhere, 30_000);
});

test.each([
  ['shared storage', [bind(`${sharedRoot}/web`)], {}],
  ['a socket', [bind('/run/app.sock')], {}],
  ['logs', [bind('/srv/web/logs'), bind('/srv/web/out', '/var/log/nginx')], {}],
  ['scratch files', [bind('/tmp/web')], {}],
  ['a cache', [bind('/srv/web/out', '/app/.cache')], {}],
  ['a read-only bind', [{ ...bind('/srv/web/out'), ReadOnly: true }], {}],
  ['x-sticky: false', [bind('/srv/web/out')], { Labels: { 'tscluster.sticky': 'false' } }],
])('a task with %s fails over at once', async (_, mounts, more) => {
  const run = await BindRun.make(mounts, more);
  for (const { Source } of mounts) run.setFiles('a1', true, Source);
  await run.world.pass(11_000);
  run.host('a1').powerOff();
  await run.expectOn(elsewhere, 12_000);
});

test('a database waits for its files below /tmp', async () => {
  const run = await BindRun.make([bind('/tmp/pgdata', '/var/lib/postgresql/data')]);
  run.setFiles('a1', true, '/tmp/pgdata');
  await run.world.pass(11_000);
  run.host('a1').powerOff();
  await run.expectOn([], 12_000);
  expect(await run.readProblems()).toContain('web.1 is waiting for its files in /tmp/pgdata');
});

test('a folder that its task has emptied is not asked for, in a restart or in a failover', async () => {
  const run = await BindRun.make([bind('/srv/queue')]);
  for (const order of ['stop-first', 'start-first']) {
    run.setFiles('a1', true, '/srv/queue');
    await run.world.pass(11_000);
    run.setFiles('a1', false, '/srv/queue');
    await run.shell.ok(`service update --force --update-order ${order} web`);
  }
  expect(run.tasks.filter(({ status }) => status.lacksFiles)).toEqual([]);
  run.host('a1').powerOff();
  await run.expectOn(elsewhere, 12_000);
});

test('a host that boots without its disk starts nothing, until the disk is mounted', async () => {
  const run = await BindRun.make();
  run.host('a1').powerOff();
  run.setFiles('a1', false);
  run.host('a1').start();
  await run.expectOn([], 30_000);
  expect(await run.readProblems()).toContain('on node a1 (but they are missing there now)');
  run.setFiles('a1', true);
  await run.expectOn(['a1'], 60_000);
});

test.each(['the problem', 'a drain', 'node rm'])('%s prints a command that starts it without its files', async (by) => {
  const run = await BindRun.make();
  if (by !== 'a drain') run.host('a1').powerOff();
  await run.world.pass(by === 'a drain' ? 0 : 20_000);
  const line = { 'a drain': 'node update --availability drain a1', 'node rm': 'node rm a1' }[by];
  const text = line === undefined ? await run.readProblems() : await run.shell.ok(line);
  expect(await run.follow(text)).toMatch(/web\.1 continues on node \w+, without its earlier files/);
  await run.expectOn(elsewhere, 8_000);
  const { hosts } = run;
  if (by !== 'the problem') return;
  run.host('a1').start();
  await run.world.pass(15_000);
  await run.shell.ok('service update --force web');
  expect(run.hosts).toEqual(hosts);
});

test('an update that sends it to an empty folder fails, and leaves the old task running', async () => {
  const run = await BindRun.make();
  const { code, stdout, stderr } = await run.shell.run('service update --constraint-add node.hostname==a2 web');
  expect([code, stdout + stderr]).toEqual([1, expect.stringContaining(`bind source ${path} has no files`)]);
  expect(run.hosts).toEqual(['a1']);
});

test('service run does not start on an empty folder either', async () => {
  const run = await BindRun.make();
  await run.shell.ok('service stop web');
  run.setFiles('a1', false);
  const { code, stdout, stderr } = await run.shell.run('service run web -- true');
  expect([code === 0, stdout + stderr]).toEqual([false, expect.stringContaining('has no files on this node')]);
});

test('its volume does not move to a node that lacks the files of its bind', async () => {
  const run = await BindRun.make([bind(), { Type: 'volume', Source: 'data', Target: '/d' }]);
  await run.move('a2');
  await run.reaches('failed');
  expect([run.hosts, JSON.stringify(run.moves)]).toEqual([['a1'], expect.stringContaining('has no files')]);
});

test('a task that runs is adopted without a restart, and its successor waits for its files', async () => {
  const run = await BindRun.make([bind('/srv/web')], { Labels: { 'tscluster.sticky': 'false' } });
  run.setFiles('a1', true, '/srv/web');
  const ids = run.tasks.map(({ id }) => id);
  await run.shell.ok('service update --label-rm tscluster.sticky web');
  await run.world.pass(2_000);
  expect(run.tasks.map(({ id }) => id)).toEqual(ids);
  run.host('a1').powerOff();
  await run.expectOn([], 15_000);
  expect(await run.readProblems()).toContain('waiting for its files in /srv/web');
});
