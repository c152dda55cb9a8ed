/** A restore or an import touches only its volume, whatever else the cluster is doing. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { ClusterError } from '../../src/lib/errors.ts';
import { factsOf } from '../../src/problems/facts.ts';
import { nodeProblems } from '../../src/problems/nodes.ts';
import { serviceProblems } from '../../src/problems/services.ts';
import { HostArchives } from './archives.ts';
import { BackupRun, withBackup } from './backup-run.ts';
import { forgetMigrations } from './earlier-release.ts';
import { specOf } from './run.ts';
import { Workload } from './workload.ts';

const forced = { kind: 'restore', of: { volume: 'data' }, force: true } as const;
const empty = () => new BackupRun(2, 5, { hasAgentOnManager: true }).setUp();
const members = () => specOf('db', ['d-{{.Task.Slot}}'], [], { Mode: { Replicated: { Replicas: 3 } } });
const withTemplate = (spec, more) => ({ ...spec, TaskTemplate: { ...spec.TaskTemplate, ...more } });
const withImage = (spec, tag: number) =>
  withTemplate(spec, { ContainerSpec: { ...spec.TaskTemplate.ContainerSpec, Image: `registry.example/db:${tag}` } });
const neverRestarts = (spec) => withTemplate(spec, { RestartPolicy: { Condition: 'none' } });

const tasksOf = (run: BackupRun, name = 'db') => [...run.view.tasksOfService(run.view.serviceByName(name).id)];
const running = (run: BackupRun, name = 'db') =>
  tasksOf(run, name).filter(({ id }) => run.world.agents.some(({ executor }) => executor.isRunning(id)));
const tagsOf = (run: BackupRun) => running(run).map(({ spec }) => Number(spec.ContainerSpec.Image.at(-1)));
const idsOf = (tasks) => tasks.map(({ id }) => id);
const problems = (run: BackupRun) => serviceProblems(run.view, run.world.clock.now())(run.view.serviceByName('db'));
const locks = (run: BackupRun) => run.view.cluster().volumeHolds ?? [];
const filesOn = (run: BackupRun, host: string) => run.host(host).volumes.disk.contents.get('data');

function exit(run: BackupRun, name: string, code: number): void {
  for (const { id, nodeId } of running(run, name)) run.host(nodeId).executor.exit(id, code);
}

async function failUpdate(run: BackupRun, spec): Promise<void> {
  for (const { executor } of run.world.agents)
    executor.failImage('registry.example/db:2', new ClusterError('not_found', 'No such image'));
  await run.put(withImage(spec, 2), 0);
  await run.until('it is paused', () => run.view.serviceByName('db').updateStatus?.state === 'paused');
  await run.world.pass(3_000);
}

async function beginSlowly(run: BackupRun, request = forced, passMs = 20_000) {
  for (const { volumes } of run.world.agents) volumes.passMs = passMs;
  const job = await run.begin(request);
  await run.step(job, 'restoring');
  await run.world.pass(1_000);
  return job;
}

describe('the tasks of a restored volume', () => {
  test('are the only ones that stop, and the problem says why', async () => {
    const run = await empty();
    await run.put(members());
    await run.save();
    const others = idsOf(running(run).filter(({ slot }) => slot !== 2));
    const job = await beginSlowly(run, { ...forced, of: { volume: 'd-2' } });
    expect(idsOf(running(run))).toEqual(others);
    expect(problems(run)).toMatchObject([{ level: 'advice', text: expect.stringContaining('db.2 is restoring') }]);
    expect(await run.end(job)).toMatchObject({ Failures: [], Warnings: [], Services: ['db'] });
    await run.until('all run', () => running(run).length === 3);
    expect(idsOf(running(run))).toEqual(expect.arrayContaining(others));
  });

  test.each([
    ['restarts', members()],
    ['never restarts', neverRestarts(members())],
  ])('return with the old release of a paused update, in a service that %s', async (_, spec) => {
    const run = await empty();
    await run.put(spec);
    await run.save();
    await failUpdate(run, spec);
    for (const volume of ['d-1', 'd-2']) expect((await run.restore(volume, { force: true })).Failures).toEqual([]);
    await run.world.pass(30_000);
    expect([tagsOf(run), run.view.serviceByName('db').updateStatus.state]).toEqual([[1, 1, 1], 'paused']);
  });

  test('get the release of an update that had just reached them', async () => {
    const run = await withBackup();
    run.world.slowContainers = true;
    await run.put(withImage(specOf('db'), 2), 0);
    const job = await run.begin(forced);
    await run.until('it is locked', () => locks(run).length);
    run.world.slowContainers = false;
    expect((await run.end(job)).Failures).toEqual([]);
    await run.world.pass(30_000);
    expect([tagsOf(run), run.view.serviceByName('db').updateStatus.state]).toEqual([[2], 'completed']);
  });

  test('return with the old release after a failed migration', async () => {
    const run = await empty();
    const migration = neverRestarts(specOf('migrate', []));
    const Labels = { 'tscluster.depends-on': 'migrate=service_completed_successfully' };
    const db = specOf('db', ['data'], [], { Labels });
    await run.put(migration);
    exit(run, 'migrate', 0);
    await run.put(db, 40_000);
    await run.save();
    await run.put(withImage(migration, 2));
    await run.put(withImage(db, 2));
    exit(run, 'migrate', 1);
    await run.world.pass(20_000);
    expect((await run.work(forced)).Failures).toEqual([]);
    await run.world.pass(30_000);
    expect(tagsOf(run)).toEqual([1]);
  });

  test('include that of a global service', async () => {
    const run = await withBackup();
    const reader = specOf('reader', ['data'], ['node.hostname==a1'], { Mode: { Global: {} } });
    reader.TaskTemplate.ContainerSpec.Mounts[0].ReadOnly = true;
    await run.put(neverRestarts(reader));
    expect(running(run, 'reader')).toHaveLength(1);
    const job = await beginSlowly(run);
    expect(running(run, 'reader')).toEqual([]);
    expect(tasksOf(run, 'reader').at(-1).status.err).toBe('restoring volume "data" on node a1');
    expect((await run.end(job)).Failures).toEqual([]);
    await run.until('it is back', () => running(run, 'reader').length === 1);
  });

  test('go on until a job has ended, which runs once', async () => {
    const spy = vi.spyOn(Workload.prototype, 'start').mockReturnValue(); // only the test ends the job
    onTestFinished(() => spy.mockRestore());
    const run = await withBackup();
    const [db] = running(run);
    await run.put(specOf('report', ['data'], [], { Mode: { ReplicatedJob: {} } }));
    const job = await run.begin(forced);
    await run.world.pass(20_000);
    expect([job().Step.Text, idsOf(running(run))]).toEqual([expect.stringContaining('job report to end'), [db.id]]);
    exit(run, 'report', 0);
    expect((await run.end(job)).Failures).toEqual([]);
    await run.world.pass(10_000);
    expect([tasksOf(run, 'report').length, running(run).length]).toEqual([1, 1]);
  });

  test('stay stopped if their owner stops the service meanwhile', async () => {
    const run = await withBackup();
    const job = await beginSlowly(run);
    expect(await run.call('service.act', { verb: 'stop', of: 'service', id: 'db' })).toBe('');
    expect(await run.end(job)).toMatchObject({ Failures: [], Services: [] });
    await run.world.pass(10_000);
    expect(running(run)).toEqual([]);
  });

  test.each([
    ['one replica for each node', (spec) => withTemplate(spec, { Placement: { MaxReplicas: 1 } })],
    [
      'a port of the host',
      (spec) => ({ ...spec, EndpointSpec: { Ports: [{ TargetPort: 80, PublishedPort: 80, PublishMode: 'host' }] } }),
    ],
    [
      'all memory of a node',
      (spec, { MemoryBytes }) => withTemplate(spec, { Resources: { Reservations: { MemoryBytes } } }),
    ],
  ])('are not in their own way with %s', async (_, shape) => {
    const run = await empty();
    await run.put(shape(specOf('db'), run.view.get('node', 'a1').description.resources));
    await run.save();
    const [before] = running(run);
    expect(await run.work(forced)).toMatchObject({ Failures: [], Services: ['db'] });
    await run.until('it runs again', () => running(run).some(({ id }) => id !== before.id));
  });

  test('do not stop on a paused node, where they could not start again', async () => {
    const run = await withBackup();
    const before = idsOf(running(run));
    await run.set('a1', 'pause');
    expect((await run.work(forced)).Failures).toEqual([
      expect.stringMatching(/db.1 could not start again on node a1 \(it is paused\).*active a1.*no files were changed/),
    ]);
    await run.world.pass(5_000);
    expect([idsOf(running(run)), locks(run)]).toEqual([before, []]);
  });

  test('do not stop if their node has no room for the backup', async () => {
    const run = await withBackup();
    const before = idsOf(running(run));
    run.host('a1').volumes.fault = 'full';
    expect((await run.work(forced)).Failures).toEqual([expect.stringContaining('node a1 cannot take it')]);
    expect([idsOf(running(run)), locks(run)]).toEqual([before, []]);
  });

  test('get a warning if they have another volume, which is of a later moment', async () => {
    const run = await withBackup({ volumes: ['data', 'log'] });
    expect((await run.work({ ...forced, partial: true })).Warnings).toEqual([
      expect.stringMatching(/also use log.*--at/),
    ]);
  });
});

describe('a lock', () => {
  test('keeps other commands away, and a drain moves the restored files afterwards', async () => {
    const run = await withBackup();
    const job = await beginSlowly(run);
    const refusals = [
      await run.move('a2'),
      await run.call('task.move', { task: 'db.1', node: 'a2', withoutData: true }),
      await run.call('volume.remove', { name: 'data', node: 'a1', force: false }),
      await run.call('volume.hold', { id: 'import', name: 'data', node: 'a2' }),
    ];
    for (const refusal of refusals) expect(refusal).toContain('restoring volume "data" on node a1');
    await run.set('a1', 'drain');
    expect(run.moves).toEqual([]);
    for (const { volumes } of run.world.agents) volumes.passMs = 100;
    expect((await run.end(job)).Failures).toEqual([]);
    await run.until('it runs elsewhere', () => ![undefined, 'a1'].includes(run.at()));
  });

  test.each(['waiting for the tasks', 'restoring data'])('ends if its leader is lost while %s', async (step) => {
    const run = await empty();
    await run.put(neverRestarts(specOf('db')));
    await run.save();
    await run.step(await run.begin(forced), step);
    await run.until('it is stored', () => locks(run).length);
    await run.elect();
    await run.until('db runs', () => locks(run).length === 0 && run.at());
  });

  test('outlasts its leader for as long as the node is at work', async () => {
    const run = await withBackup();
    // As on a slow disk, the swap goes on although its stream has ended.
    const begin = HostArchives.prototype.import;
    const spy = vi.spyOn(HostArchives.prototype, 'import').mockImplementation(function (this: HostArchives, request) {
      return begin.call(this, { ...request, signal: new AbortController().signal });
    });
    onTestFinished(() => spy.mockRestore());
    await beginSlowly(run, forced, 40_000);
    const before = filesOn(run, 'a1');
    await run.elect();
    await run.world.pass(8_000);
    expect([filesOn(run, 'a1'), tasksOf(run).at(-1).nodeId]).toEqual([before, '']);
    expect(problems(run)).toMatchObject([{ text: expect.stringContaining('node a1 to finish or drop the restore') }]);
    await run.until('db runs', () => run.at());
  });

  test('ends when its node dies, and the command says that the files may be replaced', async () => {
    const run = await withBackup();
    const job = await beginSlowly(run);
    await run.powerOff('a1');
    expect((await run.end(job)).Failures).toEqual([expect.stringMatching(/a1 has either dropped .* or has all/)]);
    await run.until('it has ended', () => locks(run).length === 0);
    expect(run.waits()).toContain('tscluster volume restore data');
    expect((await run.restore('data')).Failures).toEqual([]);
  });

  test('of an import keeps a new task waiting, and ends if its manager says nothing more', async () => {
    const run = await empty();
    expect(await run.call('volume.hold', { id: 'import', name: 'data', node: 'a2' })).toBe('');
    await run.put(specOf('db'), 20_000);
    expect([run.at(), run.waits()]).toEqual([undefined, 'db.1 is importing volume "data" on node a2']);
    await run.until('db runs', () => run.at());
  });
});

test('a new leader starts the services that a restore of 0.2.0 had stopped', async () => {
  const run = await withBackup();
  const stop = run.world.leader().process.store.transact((tx) => {
    const [cluster, db] = [tx.cluster(), tx.serviceByName('db')];
    tx.update('service', { ...db, stopped: true });
    tx.update('cluster', { ...cluster, backups: { ...cluster.backups, stoppedServices: [db.id] } });
    forgetMigrations(tx);
  });
  run.world.run(stop);
  await run.until('db has stopped', () => !run.at());
  await run.elect();
  await run.until('db runs', () => run.at());
  expect(run.view.cluster().backups.stoppedServices).toBeUndefined();
});

test('a restore without force leaves a folder alone that has returned since the last report', async () => {
  const run = await withBackup();
  await run.call('service.act', { verb: 'stop', of: 'service', id: 'db' });
  await run.until('db has stopped', () => !run.at());
  await run.world.pass(2_000);
  const isFound = run.world.files.destroyed('data', run.host('a1'));
  const comeBack = run.host('a1').volumes.disk.vanish('data');
  await run.until('it is missing', () => run.view.get('node', 'a1').claims[0].state === 'missing');
  comeBack();
  isFound();
  expect((await run.restore('data')).Failures).toEqual([expect.stringMatching(/--force.*no files were changed/)]);
});

describe('a move', () => {
  async function burnDuring(phase, victim: string): Promise<BackupRun> {
    const run = await withBackup();
    await run.move('a2');
    await run.reaches(phase);
    run.burn(victim);
    await run.world.pass(30_000);
    return run;
  }

  test('whose source has died gives way to a restore, and to the backups after it', async () => {
    const run = await burnDuring('verifying', 'a1');
    expect(run.waits()).toContain('tscluster volume restore data');
    expect((await run.restore('data')).Failures).toEqual([]);
    await run.until('db runs', () => run.at());
    await run.save();
  });

  test('whose target has died is a problem, whose remedy keeps all data', async () => {
    const run = await burnDuring('switched', 'a2');
    const remedy = expect.stringContaining('"tscluster node rm a2", and node a1 keeps all data');
    expect(problems(run)).toMatchObject([{ level: 'critical', text: remedy }]);
    for (const volume of ['data', 'all']) expect((await run.restore(volume)).Failures).toEqual([remedy]);
    expect(await run.call('node.remove', { id: 'a2', force: true })).toBe('');
    await run.until('db runs', () => run.at() === 'a1');
  });

  test('that is in the backup of a lost cluster does not keep the volume from its restore', async () => {
    const run = await withBackup();
    run.host('a2').volumes.passMs = 100_000;
    await run.move('a2');
    await run.save();
    for (const host of ['a1', 'a2']) run.burn(host);
    await run.restoreCluster();
    expect((await run.restore('all')).Failures).toEqual([]);
    await run.until('db runs', () => run.at());
  });

  test('that is slow to end is no lost volume, no drained node, and no reason to miss a backup', async () => {
    const run = await withBackup();
    const ofNodes = () => {
      const { manager, clock } = run.world.leader().process;
      return nodeProblems(factsOf(manager.backend, {}, clock.now())).map(({ code }) => code);
    };
    await run.set('a1', 'drain');
    await run.reaches('stopping');
    for (const { volumes } of run.world.agents) volumes.passMs = 30_000;
    await run.until('its source is marked', () => run.view.get('node', 'a1').volumes[0].mark);
    expect(await run.restore('all')).toMatchObject({ Failures: [], Lines: [expect.stringMatching(/^skipped data/)] });
    expect([running(run), ofNodes()]).toEqual([[], ['drain-unfinished']]);
    const job = await run.begin({ kind: 'run' });
    await run.until('the run ends', () => job().IsOver, 300_000);
    expect([job().Failures, run.repository.archives('data').length, ofNodes()]).toEqual([[], 2, []]);
  });
});
