/** What a receiver outside hears of the simulated cluster. */

import { expect, test, vi } from 'vitest';
import { ClusterError } from '../../src/lib/errors.ts';
import { VirtualClock } from '../../src/lib/testing/virtual-clock.ts';
import { createAuthority } from '../../src/pki/root.ts';
import { factsOf } from '../../src/problems/facts.ts';
import { problemsOf } from '../../src/problems/index.ts';
import { Run, specOf } from './run.ts';

const urls = { hook: 'https://chat.test/TOKEN', ping: 'https://monitor.test/TOKEN' };
const ok = async () => ({ status: 200 });

async function watched() {
  const run = new Run(2, 5, { root: createAuthority(new VirtualClock().now()) });
  const { world } = run;
  const outside = { messages: [] as string[], pings: 0, tries: 0, answer: ok, pingAnswer: 'OK' };
  for (const manager of world.managers) {
    manager.internet = () => ({
      async send({ url, body }) {
        if (url === urls.ping) outside.pings += 1;
        else outside.tries += 1;
        const { status, retryAfter } = await (url === urls.ping ? ok() : outside.answer());
        if (status === 200 && body) outside.messages.push(JSON.parse(body).text);
        if (status === 200 && body) world.silence.heard(JSON.parse(body).text);
        else if (body) world.silence.refused();
        return { status, body: url === urls.ping ? outside.pingAnswer : url, header: () => retryAfter };
      },
    });
  }
  await world.setUp();
  for (const [Name, url] of Object.entries(urls))
    await run.call('secret.create', { spec: { Name, Data: btoa(`${url}\n`) } });
  const set = (labels: object) => {
    const { spec, meta } = run.view.cluster();
    return run.call('cluster.update', {
      version: meta.version,
      spec: { ...spec, Labels: { ...spec.Labels, ...labels } },
    });
  };
  expect(await set({ 'tscluster.notify': 'hook', 'tscluster.notify-ping': 'ping' })).toBe('');
  const after = async (ms: number) => {
    await world.pass(ms);
    return outside.messages.splice(0);
  };
  const elect = async () => {
    const leader = world.leader();
    leader.crash();
    await world.pass(10_000);
    world.run(leader.start());
  };
  const crashTasks = () => {
    for (const { executor } of world.agents) for (const id of executor.running()) executor.exit(id, 1);
  };
  return { run, world, outside, after, elect, set, crashTasks };
}

const web = (Replicas: number, Image = 'registry.example/web:1', more = {}) =>
  specOf('web', [], [], { Mode: { Replicated: { Replicas } }, TaskTemplate: { ContainerSpec: { Image } }, ...more });

test('a dead host gives one message within 90 s and one when it is back, whoever leads', async () => {
  const { run, after, elect } = await watched();
  await run.put(specOf('db', ['data'], ['node.hostname==a1']));
  await run.put(web(5));
  run.host('a1').powerOff();
  expect(await after(90_000)).toEqual([
    expect.stringMatching(
      /2 new.*db\.1 is waiting for node a1.*a1 is down\n.*a1# systemctl start.*\n {2}tscluster node rm a1$/s,
    ),
  ]);
  await elect();
  expect(await after(100_000)).toEqual([]);
  run.host('a1').start();
  expect(await after(100_000)).toEqual([
    expect.stringMatching(/2 problems resolved\nresolved: node a1.*\nresolved: service db/),
  ]);
});

test('a leader that cannot store what it has sent repeats nothing, and holds back no later problem', async () => {
  const { run, world, outside, after, elect } = await watched();
  const { store } = world.leader().process;
  let spy: ReturnType<typeof vi.spyOn> | undefined;
  outside.answer = () => {
    spy ??= vi.spyOn(store, 'transact').mockRejectedValue(new ClusterError('unavailable', 'the disk hangs'));
    return ok();
  };
  run.host('a1').powerOff();
  expect(await after(90_000)).toEqual([expect.stringContaining('node a1 is down')]);
  expect(await after(70_000)).toEqual([]);
  spy.mockRestore();
  run.host('a2').powerOff();
  expect(await after(90_000)).toEqual([expect.stringMatching(/1 new problem\ncritical: node a2 is down/)]);
  await elect();
  expect(await after(100_000)).toEqual([]);
});

test('a dead tunnel gives one message although its ends notice it minutes apart, and moves no task', async () => {
  const { run, world, after, elect } = await watched();
  await run.call('cluster.dataPath', { mode: 'encrypted' });
  await run.put(web(5));
  const containers = () => world.agents.map(({ executor }) => executor.running());
  const before = containers();
  const misses = (name: string, ...others: readonly string[]) => run.host(name).executor.networks.setStale(others);
  misses('a1', 'a2');
  misses('a2', 'a1');
  expect(await after(90_000)).toEqual([expect.stringMatching(/1 new.*critical: the tunnel from a1 to a2 /is)]);
  misses('a1', 'a2', 'a3');
  misses('a3', 'a1');
  await elect();
  expect(await after(100_000)).toEqual([]);
  for (const name of ['a1', 'a2', 'a3']) misses(name);
  expect(await after(100_000)).toEqual([expect.stringMatching(/resolved: .*data-path-dead/)]);
  expect(containers()).toEqual(before);
});

test('a good deploy, scaling, a drain, a restart and an election give none, and the ping goes on', async () => {
  const { run, outside, after, elect } = await watched();
  await run.put(web(2));
  await run.put(web(5, 'registry.example/web:2'), 20_000);
  await run.set('a1', 'drain');
  run.host('a2').crash();
  await after(20_000);
  run.host('a2').start();
  await elect();
  outside.pings = 0;
  await after(180_000);
  expect([outside.tries, outside.pings]).toEqual([0, 3]);
});

test('a task that crashes every 45 s gives one message, and so does a release that is rolled back', async () => {
  const { run, world, after, crashTasks } = await watched();
  const policy = { UpdateConfig: { Parallelism: 1, FailureAction: 'rollback' } };
  await run.put(web(1, undefined, policy));
  for (let round = 0; round < 6; round++) {
    crashTasks();
    await world.pass(45_000);
  }
  expect(await after(0)).toEqual([expect.stringMatching(/web\.1 keeps failing.*\n {2}tscluster service logs web$/)]);
  expect(await after(150_000)).toEqual([expect.stringContaining('resolved: service web (crash-loop)')]);
  await run.put(web(1, 'registry.example/web:2', policy), 3_000);
  crashTasks();
  expect(await after(100_000)).toEqual([expect.stringContaining('was rolled back')]);
});

test('a failed job, a full disk, a failing route and a certificate near its end give one each', async () => {
  const { run, world, after, crashTasks } = await watched();
  const TaskTemplate = { ContainerSpec: { Image: 'registry.example/job:1' }, RestartPolicy: { Condition: 'none' } };
  await run.put(specOf('job', [], [], { Mode: { ReplicatedJob: {} }, TaskTemplate }), 1_500);
  crashTasks();
  expect(await after(90_000)).toEqual([expect.stringContaining('job.0 is not restarted')]);
  await run.put(web(1));
  const now = world.clock.now();
  const reports = {
    a1: { networkProblems: [{ kind: 'disk', message: 'its disk is full' }] },
    a2: {
      networkProblems: [{ kind: 'answers', serviceId: run.view.serviceByName('web').id, message: 'a2 answers 5xx' }],
    },
    a3: {
      description: { ...run.view.get('node', 'a3').description, certificate: { validFrom: 0, expiresAt: now + 1e6 } },
    },
  };
  for (const [id, report] of Object.entries(reports)) {
    world.run(world.leader().process.store.transact((tx) => tx.update('node', { ...tx.get('node', id), ...report })));
    expect(await after(90_000)).toEqual([expect.stringMatching(`1 new problem\n.*${id}`)]);
  }
});

test('a leader at rest lists its problems three times a minute', async () => {
  const { run, world, after } = await watched();
  await run.put(web(2));
  await after(30_000);
  const { view } = world.leader().process.store;
  const { version, count } = view;
  // At rest, only the list of problems counts the images.
  let lists = 0;
  view.count = (table) => {
    if (table === 'image') lists += 1;
    return count.call(view, table);
  };
  await after(120_000);
  expect([lists, view.version]).toEqual([6, version]);
});

// The rest has four phases.
test.each([0, 5, 10, 15])('a problem that time alone brings is told within a minute (%i s later)', async (lateS) => {
  const { run, world, after } = await watched();
  await after(30_000);
  const dueMs = 61_000 + lateS * 1_000;
  // A certificate is overdue in the last fifth of its life.
  const certificate = { validFrom: world.clock.now() + dueMs - 8e6, expiresAt: world.clock.now() + dueMs + 2e6 };
  const node = run.view.get('node', 'a3');
  const { store } = world.leader().process;
  world.run(store.transact((tx) => tx.update('node', { ...node, description: { ...node.description, certificate } })));
  await after(1_000);
  const { version } = store.view;
  expect([await after(dueMs + 35_000), store.view.version]).toEqual([[], version]);
  expect(await after(24_000)).toEqual([expect.stringContaining('the certificate of node a3 expires')]);
});

test('a manager that stops answering is told of after its minute, though nothing is written', async () => {
  const { world, after } = await watched();
  await after(30_000);
  const { process } = world.leader();
  const { version } = process.store.view;
  const members = process.raft.members();
  const silent = members.find(({ leader }) => !leader);
  process.raft.members = () => members.map((one) => (one === silent ? { ...one, reachability: 'unreachable' } : one));
  expect([await after(59_000), process.store.view.version]).toEqual([[], version]);
  expect(await after(6_500)).toEqual([expect.stringMatching(`1 new problem\n.*${silent.nodeId}`)]);
});

test('a manager without a leader says so itself, and the ping stops', async () => {
  const { world, outside, after } = await watched();
  const lost = world.managers.filter((one) => one !== world.leader());
  for (const one of lost) one.crash();
  outside.pings = 0;
  expect([await after(180_000), outside.pings]).toEqual([[expect.stringContaining('knows no leader')], 0]);
  for (const one of lost) world.run(one.start());
  expect(await after(120_000)).toEqual([expect.stringMatching(/resolved: node m\d \(no-leader\)/)]);
});

test.each([
  ['hangs', () => new Promise(() => {}), 'no answer in 8 s'],
  ['answers 429', () => ({ status: 429, retryAfter: '100' }), 'status 429'],
  ['answers 500', () => ({ status: 500 }), 'status 500'],
])('a receiver that %s stops the ping, is a problem, and gets the message later', async (_, answer, reason) => {
  const { run, world, outside, after } = await watched();
  const shown = () => JSON.stringify(problemsOf(factsOf(world.leader().process.manager.backend, {}, 0)));
  outside.answer = answer;
  await run.put(specOf('unfit', [], ['node.hostname==none']), 80_000);
  outside.pings = 0;
  await run.put(specOf('db'), 65_000);
  expect([run.at(), outside.pings, outside.tries > 1]).toEqual([expect.any(String), 0, reason !== 'status 429']);
  expect(shown()).toContain(reason);
  expect(JSON.stringify(run.view.cluster())).not.toMatch(/TOKEN|chat\.test/);
  outside.answer = ok;
  expect(await after(100_000)).toEqual([expect.stringContaining('unfit.1 is pending')]);
  expect([shown().includes(reason), outside.pings > 0]).toEqual([false, true]);
});

test('a receiver that returns gets one summary of what has come and gone, whoever leads', async () => {
  const { run, outside, after, elect } = await watched();
  outside.answer = async () => ({ status: 503, retryAfter: '200' });
  // The second one lasts only from one try to the next.
  for (const name of ['a1', 'a2']) {
    run.host(name).powerOff();
    await after(80_000);
    run.host(name).start();
  }
  await after(10_000);
  expect(outside.tries).toBe(1);
  outside.answer = ok;
  await elect();
  expect(await after(100_000)).toEqual([
    expect.stringMatching(/: 2 problems missed\nmissed .*: node a1 \(node-down\) and node a2 \(node-down\)$/),
  ]);
});

test('a monitor that answers 200 for a check that it does not know fails the test', async () => {
  const { run, outside } = await watched();
  expect(await run.call('cluster.testNotify', {})).toBe('');
  outside.pingAnswer = 'OK (not found)';
  expect(await run.call('cluster.testNotify', {})).toContain('ping was not delivered: the monitor knows no check');
});

test('a setting needs a secret that holds a URL, and keeps it so', async () => {
  const { run, set } = await watched();
  await run.call('secret.create', { spec: { Name: 'other', Data: btoa('TOKEN') } });
  const { id, meta } = run.view.secretByName('hook');
  const refusals = [
    await set({ 'tscluster.notify': 'none' }),
    await set({ 'tscluster.notify': 'other' }),
    await set({ 'tscluster.notify': urls.hook }),
    await run.call('secret.update', { id, version: meta.version, spec: { Name: 'hook', Data: btoa('TOKEN') } }),
    await run.call('secret.remove', { id }),
  ];
  const reasons = [
    'not found',
    'must be one URL',
    'name of a secret',
    'must be one URL',
    'in use by the setting --notify',
  ];
  expect(refusals).toEqual(reasons.map((reason) => expect.stringContaining(reason)));
  expect(refusals.join()).not.toContain('TOKEN');
});
