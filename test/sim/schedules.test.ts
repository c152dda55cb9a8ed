/** Schedules and autoscaling in a cluster that loses leaders and has wrong clocks. */
import { expect, test } from 'vitest';
import { between, seededRandom } from '../../src/lib/random.ts';
import { replicasOf } from '../../src/model/defaults.ts';
import { openRun } from '../../src/model/schedules/runs.ts';
import { TaskState } from '../../src/model/task-state.ts';
import { World } from './world.ts';

const [minute, hour] = [60_000, 3_600_000];
const ContainerSpec = { Image: 'registry.example/own:1' };

async function cluster(world: World) {
  await world.setUp();
  const until = (what: string, is: () => unknown) => world.until(() => (is() ? undefined : what), 2 * minute);
  const leader = () => world.leader()?.process;
  const done = async <T>(work: Promise<T>) => {
    let isDone = false;
    world.run(work.then(() => void (isDone = true)));
    await until('an answer', () => isDone);
    return work;
  };
  const call = (method, request) => done(leader().manager.backend.call(method, request));
  const service = () => leader()?.store.view.serviceByName('own');
  const loseLeader = async () => {
    const old = world.leader();
    old.crash();
    await until('a new leader', leader);
    world.run(old.start());
    await world.pass(2_000);
  };
  const setClocks = (time: number) => {
    for (const host of world.managers) world.setClock(host, time - world.clock.now() + between(world.random, 0, 400));
  };
  const deploy = (spec) => call('service.update', { id: service().id, version: service().meta.version, spec });
  const backUp = async () => {
    const chunks: Uint8Array[] = [];
    for await (const chunk of await leader().manager.backend.backup()) chunks.push(chunk);
    return Buffer.concat(chunks);
  };
  return { until, backUp: () => done(backUp()), call, service, loseLeader, setClocks, deploy };
}

const nightly = (night = 0) => ({
  Name: 'own',
  Labels: { 'tscluster.schedule': '30 2 * * *', 'tscluster.schedule.timezone': 'Europe/Berlin', night: `${night}` },
  Mode: { ReplicatedJob: {} },
  TaskTemplate: { ContainerSpec },
});

/** 02:30 in Berlin, without the library. Summer time begins in night 86 and ends in night 303. */
function dueIn(night: number): number {
  const minutes = night === 86 ? 60 : night > 86 && night <= 303 ? 30 : 90;
  return Date.UTC(2027, 0, 1 + night, 0, minutes);
}

test('in a year, each night has one run or counts as missed', async () => {
  const started = new Set<number>();
  const executor = (real) => {
    const controller = real.controller.bind(real);
    real.controller = (task, more) => {
      if (task.serviceName === 'own')
        started.add(
          world.managers.map(({ process }) => process?.store.view.get('task', task.id)?.jobIteration).find(Boolean),
        );
      return controller(task, more);
    };
    return real;
  };
  const world = new World(1, { sabotage: { executor } });
  const { until, call, service, loseLeader, setClocks, deploy } = await cluster(world);
  const random = seededRandom(1);
  const status = () => service()?.jobStatus.schedule;
  const expected: number[] = [];
  const runs = new Map<number, number>();
  setClocks(dueIn(0) - hour);
  await call('service.create', { spec: nightly() });
  for (let night = 0; night < 365; night++) {
    const isSpecial = [86, 303, 364].includes(night);
    const fault = isSpecial ? 'leader' : ['leader', 'leader', 'outage', 'late', 'back'][between(random, 0, 29)];
    if (fault === 'outage') continue;
    // The days pass in one step. The deploy makes the leader look at its clock.
    setClocks(dueIn(night) + (fault === 'late' ? 50 * minute : -400));
    await deploy(nightly(night + 1));
    await world.pass(between(random, 0, 400));
    if (fault === 'leader') await loseLeader();
    await until(`the run of night ${night}`, () => status()?.after === dueIn(night) && !openRun(status()));
    expected.push(dueIn(night));
    if (fault === 'back' || isSpecial) {
      setClocks(dueIn(night) + (isSpecial ? hour : 0) - 7_000);
      await world.pass(isSpecial ? 40_000 : 10_000);
    }
    for (const { iteration, dueAt } of status().runs) runs.set(iteration, dueAt);
  }
  expect([...runs.values()]).toEqual(expected);
  expect([...started]).toEqual([...runs.keys()]);
  const { succeeded, failed = 0, ...others } = status().counts;
  expect([succeeded + failed, others]).toEqual([expected.length, { missed: 365 - expected.length }]);
});

test('a restore does not repeat the run that came after the backup', async () => {
  const world = new World(2);
  const { until, backUp, call, service } = await cluster(world);
  const status = () => service()?.jobStatus.schedule;
  const due = new Date(world.clock.now() + 70_000).getUTCMinutes();
  await call('service.create', { spec: { ...nightly(), Labels: { 'tscluster.schedule': `${due} * * * *` } } });
  const backup = await backUp();
  await until('the run', () => status().counts.succeeded);
  for (const host of world.managers) host.crash();
  await world.pass(10_000);
  world.setClock(world.managers[0], -1_500);
  world.run(world.managers[0].restore(backup));
  await world.pass(20_000);
  expect(status()).toMatchObject({ runs: [], lapse: { count: 1, reason: expect.stringContaining('restored') } });
});

test.each(['is lost', 'has forgotten it'])(
  'a restore does not repeat a run of the backup whose node %s',
  async (fate) => {
    const world = new World(3);
    const { until, backUp, call, service } = await cluster(world);
    const status = () => service()?.jobStatus.schedule;
    const tasks = () => [...world.leader().process.store.view.tasksOfService(service().id)];
    await call('service.create', { spec: nightly() });
    await call('service.startRun', { id: 'own' });
    await until('the task', () => tasks()[0]?.status.state === TaskState.running);
    const backup = await backUp();
    const [
      {
        id,
        nodeId,
        status: { state },
      },
    ] = tasks();
    expect(state).toBe(TaskState.running);
    await until('the end', () => status().counts.succeeded);
    if (fate === 'is lost') world.agents.find(({ name }) => name === nodeId).crash();
    else await call('service.remove', { id: 'own' });
    await world.pass(20_000);
    for (const host of world.managers) host.crash();
    world.run(world.managers[0].restore(backup));
    await until('the end after the restore', () => status()?.runs[0].end);
    expect(tasks().map((task) => task.id)).toEqual([id]);
    expect(status().runs[0].end).toMatchObject({ outcome: 'failed', reason: expect.stringContaining('restored') });
  },
);

test('the replicas follow a noisy load up and down without flapping', async () => {
  const world = new World(4);
  const random = seededRandom(4);
  let cores = 0.1;
  const counters = new Map<string, { at: number; cpuNs: number }>();
  const isOwn = (id: string) =>
    world.managers.some(({ process }) => process?.store.view.get('task', id)?.serviceName === 'own');
  const task = (id: string) => {
    const sharers = world.agents.flatMap(({ executor }) => executor.running()).filter(isOwn).length || 1;
    const at = world.clock.monotonic();
    const last = counters.get(id) ?? { at, cpuNs: 0 };
    const cpuNs = last.cpuNs + ((at - last.at) * 1e4 * between(random, 92, 108) * cores) / sharers;
    counters.set(id, { at, cpuNs });
    return { cpuNs, workingSetBytes: 0, receivedBytes: 0, sentBytes: 0 };
  };
  for (const agent of world.agents) agent.meter = { task, host: () => ({ cpuNs: 0, workingSetBytes: 0 }) };
  const { call, service, loseLeader, deploy } = await cluster(world);
  const spec = {
    Name: 'own',
    Labels: { 'tscluster.autoscale': 'min=2,max=10,cpu=50' },
    Mode: { Replicated: { Replicas: 1 } },
    TaskTemplate: { ContainerSpec, Resources: { Limits: { NanoCPUs: 1e9 } } },
  };
  await call('service.create', { spec });
  const steps = [2];
  const load = async (next: number, minutes: number) => {
    cores = next;
    for (let second = 0; second < minutes * 60; second++) {
      await world.pass(1_000);
      if (replicasOf(service().spec) !== steps.at(-1)) steps.push(replicasOf(service().spec));
    }
    return steps.at(-1);
  };
  expect([await load(0.5, 1), await load(1.8, 1.5), await load(2.8, 1.5)]).toEqual([2, 4, 6]);
  expect((await deploy(spec)).warnings).toEqual([expect.stringContaining('autoscaling decides')]);
  const { version } = service().meta;
  await load(0.5, 2);
  await load(3, 1);
  expect(service().meta.version).toBe(version);
  await loseLeader();
  world.network.cut(world.agents[0].name);
  await load(1.2, 0.5);
  world.network.healAll();
  expect([await load(1.2, 4), await load(1.2, 2)]).toEqual([6, 3]);
  const top = steps.indexOf(6);
  expect(steps).toEqual([...steps.slice(0, top).sort(), ...steps.slice(top).sort().reverse()]);
  expect(service().revision).toBeUndefined();
});
