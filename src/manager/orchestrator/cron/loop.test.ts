import { expect, test } from 'vitest';
import { scheduleFields } from '../../../api/services/schedule.ts';
import { jobMetrics } from '../../../metrics/jobs.ts';
import { TaskState } from '../../../model/task-state.ts';
import { health } from '../../../presentation/health.ts';
import { serviceProblems } from '../../../problems/services.ts';
import { startRun } from '../../controlapi/services/schedule.ts';
import { eventsOf } from '../../events/attributes.ts';
import { nginx, obedient, rests, worldOf } from '../testing/world.ts';

const [minute, hour, day] = [60_000, 3_600_000, 86_400_000];
const ending = (state) => (task) =>
  task.status.state === TaskState.running && task.desired === TaskState.complete ? state : obedient(task);

/** A job that is created at 00:30, and whose tasks succeed at once. */
async function job(settings = {}, spec = {}, schedule = '@hourly') {
  const world = await worldOf(2);
  await world.cluster(1);
  world.clock.time = Date.parse('2027-01-01T00:30Z');
  world.agent = ending(TaskState.complete);
  const events: string[] = [];
  world.store.subscribe((commit) => {
    for (const { attributes } of eventsOf(commit, world.store.view, 0))
      if (attributes.run) events.push(attributes.message);
  });
  const more = Object.entries(settings).map(([key, value]) => [`tscluster.schedule.${key}`, value]);
  const Labels = { 'tscluster.schedule': schedule, ...Object.fromEntries(more) };
  await world.spec('job', { Mode: { ReplicatedJob: {} }, Labels, ...spec });
  const shown = () => scheduleFields(world.get('job')).Schedule;
  const jump = async (ms: number) => {
    await world.stop();
    world.clock.time += ms;
    await world.start();
  };
  const line = () => {
    const problems = serviceProblems(world.store.view, world.clock.now())(world.get('job'));
    const services = new Map([['job', { name: 'job', mode: 'job', schedule: shown(), problems }]]);
    return health({ loaded: true, error: '', nodes: new Map(), services, problems: [] }).text;
  };
  const running = () =>
    world.tasks().flatMap((task) => (task.status.state === TaskState.running ? task.jobIteration : []));
  return { world, events, shown, jump, line, running, runNow: () => startRun(world, { id: 'job' }) };
}

test('creation, update and rollback start no run, and a waiting job writes nothing', async () => {
  const { world, shown, line } = await job();
  await world.spec('job', { TaskTemplate: nginx({ ForceUpdate: 1 }) });
  await world.rollback('job');
  await rests(world, 10 * minute);
  expect(world.tasks()).toEqual([]);
  expect(shown().Next).toMatch(/^2027-01-01T01:00/);
  expect(line()).toMatch(/^All is well/);
});

test('a new schedule does not make up its past', async () => {
  const { world, events } = await job();
  await world.advance(20 * minute);
  await world.spec('job', { Labels: { 'tscluster.schedule': '40 * * * *' } });
  await world.advance(20 * minute);
  expect(events).toEqual([]);
});

test.each([
  [{ ReplicatedJob: {} }, 1],
  [{ ReplicatedJob: { MaxConcurrent: 2, TotalCompletions: 3 } }, 3],
  [{ GlobalJob: {} }, 2],
])('%j keeps the tasks of its last five runs, whatever the history limit', async (Mode, size) => {
  const { world, shown } = await job({}, { Mode });
  await world.advance(7 * hour);
  await world.node('late');
  expect(shown().Counts).toEqual({ succeeded: 7 });
  expect(world.tasks().map((task) => task.jobIteration)).toEqual(
    [3, 4, 5, 6, 7].flatMap((run) => Array(size).fill(run)),
  );
});

test('a global job does not wait for a node that is down, and fails without any', async () => {
  const { world, shown } = await job({}, { Mode: { GlobalJob: {} } });
  for (const id of ['n1', 'n2']) {
    await world.node(id, { state: 'down' });
    await world.advance(hour);
  }
  expect(shown().Runs).toMatchObject([{ Reason: 'no node can run it' }, { Outcome: 'succeeded' }]);
});

test('a run that may not be repeated fails with its node, and the next run starts elsewhere', async () => {
  const { world, shown } = await job({}, { TaskTemplate: nginx({ RestartPolicy: { Condition: 'none' } }) });
  world.agent = obedient;
  await world.advance(40 * minute);
  const [{ nodeId }] = world.tasks();
  await world.node(nodeId, { state: 'down' });
  await world.advance(20_000);
  await world.node(nodeId, { state: 'ready' });
  await world.advance(minute);
  expect(shown().Counts).toEqual({});
  await world.node(nodeId, { state: 'down' });
  await world.advance(minute);
  expect(shown().Runs).toMatchObject([{ Outcome: 'failed', Reason: `it needs node ${nodeId}, which is down` }]);
  world.agent = (task) => (task.nodeId === nodeId ? undefined : ending(TaskState.complete)(task));
  await world.advance(2 * hour);
  expect(shown().Counts).toEqual({ failed: 1, succeeded: 2 });
});

test('a run that waits out a failover delay gives way to the next one', async () => {
  const Labels = { 'tscluster.schedule': '@hourly', 'tscluster.failover-delay': '24h' };
  const { world, shown } = await job({}, { Labels });
  world.agent = obedient;
  await world.advance(40 * minute);
  const [{ nodeId }] = world.tasks();
  await world.node(nodeId, { state: 'down' });
  await world.advance(30 * minute);
  expect(shown().Counts).toEqual({});
  world.agent = (task) => (task.nodeId === nodeId ? undefined : ending(TaskState.complete)(task));
  await world.advance(30 * minute);
  expect(shown().Counts).toEqual({ failed: 1, succeeded: 1 });
});

test.each([
  [{}, 4],
  [{ Window: 1e9 }, 4],
  [{ MaxAttempts: 1 }, 2],
  [{ Condition: 'none' }, 1],
])('with the policy %j a run fails after %i tasks, which shows until one succeeds', async (RestartPolicy, attempts) => {
  const { world, line, events } = await job({}, { TaskTemplate: nginx({ RestartPolicy }) });
  const seen = new Set();
  world.agent = (task) => seen.add(task.id) && ending(TaskState.failed)(task);
  await world.advance(hour);
  expect(seen.size).toBe(attempts);
  expect([line(), events.at(-1)]).toEqual([
    expect.stringMatching(/^Job job: run 1 .* failed/),
    'run 1 (due 2027-01-01 01:00 UTC) failed',
  ]);
  expect(jobMetrics(world.store.view)).toContain('outcome="failed"} 1');
  world.agent = ending(TaskState.complete);
  await world.advance(hour);
  expect(line()).toMatch(/^All is well/);
});

test.each([
  [{}, [1], { skipped: 1 }],
  [{ overlap: 'replace' }, [2], { replaced: 1 }],
  [{ timeout: '10m' }, [], { failed: 2 }],
])('a run that hangs, with %j', async (settings, going, counts) => {
  const { world, shown, running } = await job(settings);
  world.agent = obedient;
  world.check = () => expect(running().length).toBeLessThan(2);
  await world.advance(2 * hour);
  await world.spec('job', { TaskTemplate: nginx({}, 'nginx:2') });
  expect([running(), shown().Counts]).toEqual([going, counts]);
});

test.each([
  [{}, 3 * hour, { missed: 2, succeeded: 1 }],
  [{ deadline: '10m' }, 3 * hour, { missed: 3 }],
  [{}, 20_000 * day, { missed: 1_000, succeeded: 1 }],
])('with %j an outage of %i ms gives %j', async (settings, ms, counts) => {
  const { world, shown, jump, line, events } = await job(settings);
  await jump(ms);
  expect([shown().Counts, line()]).toEqual([counts, expect.stringMatching(/^Job job: .*missed/)]);
  expect(events[0]).toContain(`missed ${counts.missed} runs`);
  await world.advance(hour);
  expect(line()).toMatch(/^All is well/);
});

test.each([3 * hour, 400 * day, -8 * hour, -400 * day])(
  'a clock that was off by %i ms repeats and loses no run',
  async (ms) => {
    const { world, jump, events } = await job();
    await world.advance(10 * hour);
    await jump(ms);
    await world.advance(hour);
    await jump(-ms);
    await world.advance(9 * hour);
    const hours = events.flatMap((text) => /due 2027-01-01 (\d\d):00 UTC\) started/.exec(text)?.[1] ?? []);
    expect(hours.sort().map(Number)).toEqual(Array.from({ length: 20 }, (_, at) => at + 1));
  },
);

test('a run by hand moves no due time, and is refused while one is going', async () => {
  const { world, shown, runNow, running } = await job();
  world.agent = obedient;
  await runNow();
  await world.settle();
  await expect(runNow()).rejects.toThrow('run 1 of job has not finished');
  expect([running(), shown().Next]).toEqual([[1], expect.stringContaining('T01:00')]);
});

test('a stop ends the run, and a start makes up nothing', async () => {
  const { world, shown, runNow, running } = await job();
  const set = (stopped) => world.store.transact((tx) => tx.update('service', { ...world.get('job'), stopped }));
  world.agent = obedient;
  await world.advance(hour);
  await set(true);
  await world.advance(3 * hour);
  await expect(runNow()).rejects.toThrow('is stopped');
  expect(shown().Next).toBeUndefined();
  await set(undefined);
  await world.settle();
  expect([running(), shown().Counts]).toEqual([[], { stopped: 1 }]);
  await world.advance(hour);
  expect(running()).toEqual([2]);
});

test('a recovery lets a run go on to its end, and the next run has its retries', async () => {
  const { world, shown, running } = await job();
  world.agent = obedient;
  await world.advance(40 * minute);
  await world.store.transact((tx) => tx.update('cluster', { ...tx.cluster(), recoveredAt: tx.now }));
  await world.advance(minute);
  expect(running()).toEqual([1]);
  await world.report(world.tasks()[0].id, TaskState.complete);
  await world.advance(hour);
  await world.report(world.tasks()[1].id, TaskState.failed);
  await world.advance(minute);
  expect([running(), shown().Counts]).toEqual([[2], { succeeded: 1 }]);
});
