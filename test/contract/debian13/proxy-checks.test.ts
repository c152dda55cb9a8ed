/** The checks that routes share, and what the node reads of them, on a real HAProxy. */
import http from 'node:http';
import { expect, test, vi } from 'vitest';
import { checkNames } from '../../../src/worker/network/proxy/layout.ts';
import { cleanUp } from '../../../src/worker/network/proxy/plan.ts';
import { ProxySocket } from '../../../src/worker/network/proxy/socket.ts';
import { listen, Rig } from '../proxy-rig.ts';

const plain = { secure: false };
/** Makes HAProxy start as 0.8.0 did: without the pool, and with a check for each server. */
const withoutPool = String.raw`[ "$1" = -v ] || sed -i -e '/^backend checks/d; /^  server c[0-9]/d; s/ description .*/ description old/' -e 's/track checks.*/check inter 2s/' "$3"; exec haproxy "$@"`;

/** Lists the address and port of each check that runs, whichever server has it. */
async function listChecked(rig: Rig): Promise<readonly string[]> {
  const [, ...rows] = await rig.socket.list('show servers state');
  const running = rows.filter((row) => (Number(row[13]) & 0b1100) === 0b0100);
  return running.map((row) => `${row[4]}:${row[18]}`).toSorted();
}

function listSites(rig: Rig, count: number, route: object = {}, prefix = 'a') {
  return Array.from({ length: count }, (_, at) => rig.site(`${prefix}${at}.test`, { ...plain, ...route }));
}

/** Deletes the disabled servers, as the node does two minutes later. */
async function age(rig: Rig): Promise<void> {
  const observed = await rig.socket.observe();
  const servers = new Map([...observed.servers].map(([name, server]) => [name, { ...server, seconds: 120 }]));
  await rig.socket.tell(cleanUp(rig.state, { ...observed, servers }));
}

test('each port of a task has one check, from the start and after changes, however many routes lead there', async () => {
  const rig = await Rig.up();
  const at = (task: number, port = rig.ports.task) => `127.0.1.${task}:${port}`;
  const sites = [...listSites(rig, 20), ...listSites(rig, 5, { sticky: true }, 'sticky')];
  expect(await rig.apply(sites, { web: [1, 2] })).toEqual([]);
  expect(await listChecked(rig)).toEqual([at(1), at(2)]);
  const port = await listen(http.createServer(), 0, '127.0.1.3');
  expect(await rig.apply([...sites, ...listSites(rig, 5, { port }, 'other')], { web: [2, 3] })).toEqual([]);
  expect(await listChecked(rig)).toEqual([at(2), at(3), at(2, port), at(3, port)].toSorted());
  await expect.poll(() => rig.part.accepting()).toMatchObject({ 'a19.test': 2, 'other0.test': 1, 'other4.test': 1 });
});

test('routes and tasks come and go under load, and the checks of those that stay go on', async () => {
  const rig = await Rig.up();
  const [first, second] = [rig.site('first.test'), rig.site('second.test')];
  await rig.apply([first], { web: [1, 9] });
  await rig.apply([first, second], { web: [1, 9] });
  const stop = rig.load('https://second.test');
  await rig.apply([second], { web: [1, 9] });
  for (let tick = 0; tick < 11; tick++) await rig.tick();
  // Tasks return to their disabled servers in one round, and to the checks of others in the next.
  for (const [round, web] of [[2], [1, 3], [2, 9], [4], [1, 9], [3, 9]].entries()) {
    expect(await rig.apply([second], { web })).toEqual([]);
    expect(await listChecked(rig)).toEqual(web.map((task) => `127.0.1.${task}:${rig.ports.task}`));
    if (round % 2 === 1) await age(rig);
  }
  await expect.poll(() => rig.part.accepting()).toEqual({ 'second.test': 1 });
  await listen(
    http.createServer((_, response) => response.end()),
    rig.ports.task,
    '127.0.1.9',
  );
  await expect.poll(() => rig.part.accepting()).toEqual({ 'second.test': 2 });
  expect(await stop()).toEqual(['200']);
});

test('a check that a killed daemon has left without a server is used again, or stopped', async () => {
  const rig = await Rig.up();
  await rig.apply(listSites(rig, 1));
  await rig.socket.tell(['enable server checks/c1', 'set server checks/c1 health down', 'enable server checks/c2']);
  await rig.apply(listSites(rig, 1), { web: [2] });
  expect([await listChecked(rig), await rig.part.accepting()]).toEqual([
    [`127.0.1.2:${rig.ports.task}`],
    { 'a0.test': 1 },
  ]);
});

test('tasks beyond the pool of checks get their own', async () => {
  const rig = await Rig.up();
  await rig.apply(listSites(rig, 1));
  const count = checkNames.length / 2;
  const sites = listSites(rig, count).map((site, at) => rig.site(site.host, { ...plain, port: at + 1 }));
  expect(await rig.apply([...sites, rig.site('z.t', plain)], { web: [1, 2] })).toEqual([]);
  expect(new Set(await listChecked(rig)).size).toBe(checkNames.length + 2);
  expect(await rig.status('http://z.t')).toBe(200);
});

test('a process of 0.8.0 serves on with its own checks, and hands over without a loss', async () => {
  const rig = await Rig.up();
  const sites = [rig.site('a.test'), rig.site('b.test')];
  rig.install(withoutPool);
  await rig.apply(sites);
  const stop = rig.load('https://a.test');
  await rig.apply(sites, { web: [2, 9] });
  expect(rig.part.isBehind).toBe(false);
  expect(await listChecked(rig)).toHaveLength(6);
  await expect.poll(() => rig.part.accepting()).toEqual({ 'a.test': 1, 'b.test': 1 });
  rig.install();
  expect(await rig.sync()).toEqual([]);
  expect(await listChecked(rig)).toHaveLength(2);
  expect(await stop()).toEqual(['200']);
});

test("a change of one service's tasks reads no server of the other routes", async () => {
  const rig = await Rig.up();
  const sites = [...listSites(rig, 50), rig.site('own.test', { ...plain, serviceId: 'own' })];
  await rig.apply(sites, { web: [1], own: [2] });
  const ask = vi.spyOn(ProxySocket.prototype, 'ask');
  await rig.apply(sites, { web: [1], own: [3] });
  for (let second = 0; second < 3; second++) await rig.tick();
  await rig.apply(sites, { web: [1], own: [4] });
  const answers = await Promise.all(ask.mock.results.map(({ value }) => value));
  ask.mockRestore();
  expect(new Set(answers.join('\n').match(/^b\d+(?=,t\d)/gm)).size).toBe(1);
  expect((await rig.echo('http://own.test')).task).toBe(4);
});

test('a look at a busy task reads only its own servers, in one table for all its routes', async () => {
  const rig = await Rig.up();
  const sites = listSites(rig, 50);
  await rig.apply(sites, { web: [1] });
  const upload = rig.request('http://a49.test/upload', { method: 'POST' });
  upload.write('.');
  await expect.poll(() => rig.seen).toContain('POST /upload');
  await rig.apply(sites, { web: [2] });
  expect(rig.part.busyTasks()).toEqual(['t1']);
  const ask = vi.spyOn(ProxySocket.prototype, 'ask');
  upload.end().on('response', (response) => response.resume());
  await expect.poll(() => rig.tick().then(() => rig.part.busyTasks())).toEqual([]);
  const answers = await Promise.all(ask.mock.results.map(({ value }) => value));
  ask.mockRestore();
  const looks = answers.filter((answer) => answer.startsWith('# pxname'));
  expect(looks.join()).toMatch(/^b\d+,t1:/m);
  expect(looks.join()).not.toMatch(/^b\d+,t2:/m);
  for (const look of looks) expect(look.match(/^# pxname/gm).length).toBeLessThanOrEqual(3);
});
