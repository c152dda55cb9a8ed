/** Which task a visitor gets. Each visitor has a loopback address of its own. */
import { Agent, type RequestOptions } from 'node:http';
import { expect, test } from 'vitest';
import { takeServerId } from '../../../src/worker/network/proxy/hashing.ts';
import { Rig } from '../proxy-rig.ts';

const url = 'http://a.test';
const visitors = Array.from({ length: 40 }, (_, at) => ({ localAddress: `127.0.2.${at + 1}` }));
const browsers = visitors.map((_, at) => ({ headers: { 'user-agent': `Browser/${at} (KHTML, like Gecko)` } }));

async function startProxy(releases: Rig['releases'] = { 1: 'old', 2: 'old', 3: 'new', 4: 'new' }): Promise<Rig> {
  return Object.assign(await Rig.up(), { releases });
}

async function serve(rig: Rig, web: number[], route: object = {}): Promise<void> {
  expect(await rig.apply([rig.site('a.test', { secure: false, ...route })], { web })).toEqual([]);
}

async function listTasks(rig: Rig, clients: readonly RequestOptions[] = visitors, method = 'GET'): Promise<number[]> {
  const tasks = [];
  for (const client of clients) tasks.push((await rig.echo(url, { ...client, method })).task);
  return tasks;
}

const listTurns = async (rig: Rig) => (await listTasks(rig, [{}, {}, {}, {}])).toSorted((a, b) => a - b);

test('in an update, two proxies give a visitor the same task, and never the old release after the new', async () => {
  const [one, other] = [await startProxy(), await startProxy()];
  await serve(one, [1, 2]);
  expect(await listTurns(one)).toEqual([1, 1, 2, 2]);
  let before: number[] = [];
  // The second proxy starts in the middle, and hears of the tasks in another order.
  for (const tasks of [
    [1, 2, 3],
    [2, 3],
    [2, 3, 4],
  ]) {
    await serve(one, tasks);
    await serve(other, tasks.toReversed());
    const now = await listTasks(one);
    expect(new Set(now)).toEqual(new Set(tasks));
    expect([await listTasks(other), await listTasks(one, visitors, 'POST')]).toEqual([now, now]);
    expect(now.filter((task, at) => task <= 2 && before[at] > 2)).toEqual([]);
    before = now;
  }
  await serve(one, [3, 4]);
  expect(await listTurns(one)).toEqual([3, 3, 4, 4]);
  await expect.poll(async () => (await one.part.answers())['a.test']['2xx']).toBe(one.seen.length);
});

test('browsers behind one address, and clients behind a trusted proxy, spread over the tasks', async () => {
  const rig = await startProxy();
  const trust = { blocks: ['127.0.0.1/32'], proxyProtocol: false };
  await rig.apply([rig.site('a.test', { secure: false })], { web: [1, 3] }, { trust });
  const forwarded = visitors.map((_, at) => ({ headers: { 'x-forwarded-for': `2001:db8::${at}` } }));
  for (const clients of [browsers, forwarded]) {
    const tasks = await listTasks(rig, clients);
    expect(new Set(tasks)).toEqual(new Set([1, 3]));
    expect(await listTasks(rig, clients.toReversed())).toEqual(tasks.toReversed());
  }
});

test("a request reaches another task if the visitor's own refuses, and so can a GET's second try", async () => {
  const rig = await startProxy();
  await serve(rig, [1, 3]);
  const visitor = visitors[(await listTasks(rig)).indexOf(1)];
  const crash = () => rig.status(`${url}/crash`, visitor);
  expect([await crash(), await crash()]).toContain(200);
  expect(rig.seen.filter((line) => line === 'GET /crash')).toHaveLength(4);
  await serve(rig, [3, 5]);
  expect(new Set(await listTasks(rig, visitors, 'POST'))).toEqual(new Set([3]));
});

test('a task that leaves in an update is busy until its request ends', async () => {
  const rig = await startProxy();
  await serve(rig, [1, 3]);
  const visitor = visitors[(await listTasks(rig)).indexOf(1)];
  const request = rig
    .request(`${url}/silent`, visitor)
    .on('error', () => {})
    .end();
  await expect.poll(() => rig.seen).toContain('GET /silent');
  await serve(rig, [3]);
  expect(rig.part.busyTasks()).toEqual(['t1']);
  request.destroy();
  await expect.poll(() => rig.tick().then(() => rig.part.busyTasks())).toEqual([]);
});

test('two tasks whose ids have the same hash both get visitors', async () => {
  const firsts = new Map<number, string>();
  const idOf = (taskId: string, task: number) => takeServerId(`${taskId}:127.0.1.${task}`, new Set());
  let at = 0;
  for (; !firsts.has(idOf(`b${at}`, 3)); at++) firsts.set(idOf(`a${at}`, 1), `a${at}`);
  const taskIds = [firsts.get(idOf(`b${at}`, 3)), `b${at}`];
  const rig = await startProxy();
  await serve(rig, [1, 3]);
  const tasks = [...rig.state.tasks.values()].map((task, n) => [taskIds[n], { ...task, taskId: taskIds[n] }]);
  rig.state = { ...rig.state, tasks: new Map(tasks) };
  expect(await rig.sync()).toEqual([]);
  expect(new Set(await listTasks(rig))).toEqual(new Set([1, 3]));
});

test('a process without the map of this release serves on, in turns', async () => {
  const rig = await startProxy();
  rig.install('[ "$1" = -v ] || sed -i /hashed.map/d "$3"; exec haproxy "$@"');
  await serve(rig, [1, 3]);
  expect(await listTurns(rig)).toEqual([1, 1, 3, 3]);
});

test('a sticky route goes by the address alone, in an update and across a hand-over too', async () => {
  const rig = await startProxy({});
  await serve(rig, [1, 2, 3], { sticky: true });
  const tasks = await listTasks(rig);
  expect(new Set(tasks)).toEqual(new Set([1, 2, 3]));
  rig.releases = { 3: 'new' };
  await serve(rig, [1, 2, 3], { sticky: true });
  const agent = new Agent({ keepAlive: true });
  const kept = visitors.map((visitor, at) => ({ ...visitor, ...browsers[at], agent }));
  expect(await listTasks(rig, kept)).toEqual(tasks);
  rig.install('exec haproxy "$@" # upgraded');
  await rig.sync();
  expect(await rig.pids()).toHaveLength(2);
  expect(await listTasks(rig, kept)).toEqual(tasks);
  await serve(rig, [1, 2], { sticky: true });
  expect((await listTasks(rig)).filter((task, at) => task !== tasks[at] && tasks[at] !== 3)).toEqual([]);
});
