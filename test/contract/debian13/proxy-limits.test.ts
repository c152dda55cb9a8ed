/** Whom a real HAProxy lets in how often, and whose name it gives to a task. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { Rig } from '../proxy-rig.ts';

const trust = { blocks: ['127.0.0.8/32'], proxyProtocol: false };
const from = (client: string) => ({ localAddress: '127.0.0.8', headers: { 'x-forwarded-for': client } });
const users = (...lines: string[]) => ({
  credentials: lines.map((line) => Buffer.from(line).toString('base64')).join(),
});
const tally = (statuses: number[]) =>
  Object.fromEntries([...Map.groupBy(statuses, String)].map(([status, all]) => [status, all.length]));

/** The limits count by the minute of the clock, so a test must not begin just before its end. */
async function startProxy(...routes: object[]) {
  const rig = await Rig.up();
  const site = rig.site('a.test', ...routes.map((route) => ({ ...route, secure: false })));
  expect(await rig.apply([site], { web: [1] }, { trust })).toEqual([]);
  const leftMs = 60_000 - (Date.now() % 60_000);
  if (leftMs < 15_000) await sleep(leftMs + 100);
  const askInTurn = async (count: number, optionsOf: (at: number) => object, path = '') => {
    const statuses: number[] = [];
    for (let at = 0; at < count; at++) statuses.push(await rig.status(`http://a.test${path}`, optionsOf(at)));
    return tally(statuses);
  };
  return { rig, askInTurn };
}

test('of 200 requests at once against a rate of 100, 100 pass, and the others learn how long to wait', async () => {
  const { rig } = await startProxy({ rate: 100 }, { path: '/other', rate: 100 });
  const answers = await Promise.all(Array.from({ length: 200 }, () => rig.ask('http://a.test')));
  expect(tally(answers.map(({ status }) => status))).toEqual({ 200: 100, 429: 100 });
  expect(rig.seen).toHaveLength(100);
  const refused = answers.find(({ status }) => status === 429);
  expect(refused.headers['retry-after']).toMatch(/^([1-9]|[1-5]\d|60)$/);
  expect(await rig.status('http://a.test/other')).toBe(200);
  expect(await rig.status('http://a.test', { localAddress: '127.0.0.7' })).toBe(200);
});

test('another case gets past neither a rate, nor the password above one', async () => {
  const locked = { path: '/admin', credentials: btoa('ann:pw') };
  const { rig } = await startProxy({}, { path: '/login', rate: 1 }, locked, { path: '/admin/open', rate: 9 });
  const statuses = [];
  for (const path of ['/login', '/LOGIN', '/admin/open', '/admin/OPEN'])
    statuses.push(await rig.status(`http://a.test${path}`));
  expect(statuses).toEqual([200, 429, 200, 401]);
});

test('each request counts once, and for the client that sent it', async () => {
  const { rig, askInTurn } = await startProxy({ rate: 3 });
  const cases = [
    () => ({ ...from('192.0.2.1'), method: 'POST' }),
    () => ({ localAddress: '127.0.0.2', headers: { accept: 'text/html' } }),
    () => ({ localAddress: '127.0.0.3', headers: { 'x-tscluster-only-try': '1' } }),
    (at) => ({ ...from(`192.0.2.${at + 10}`), localAddress: '127.0.0.4' }),
    (at) => from(`2001:db8::${at + 1}`),
    () => from('2001:db8:0:1::1'),
  ];
  for (const optionsOf of cases) expect(await askInTurn(5, optionsOf), `${optionsOf}`).toEqual({ 200: 3, 429: 2 });
  expect(await askInTurn(5, () => ({}), '/crash')).toEqual({ 502: 3, 429: 2 });
  expect(rig.seen.filter((line) => line === 'GET /crash')).toHaveLength(6);
});

test('ten different wrong passwords close a route to an address that has not logged in', async () => {
  const { rig, askInTurn } = await startProxy(users('ann:right'), { path: '/other', ...users('ann:right') });
  const enter = (client: string, path = '') =>
    rig.status(`http://a.test${path}`, { ...from(client), auth: 'ann:right' });
  const guess = (client: string) => askInTurn(15, (at) => ({ ...from(client), auth: `ann:${at}` }));
  expect(await guess('192.0.2.1')).toEqual({ 401: 10, 429: 5 });
  expect([await enter('192.0.2.1'), await enter('192.0.2.1', '/other'), await enter('192.0.2.2')]).toEqual([
    429, 200, 200,
  ]);

  await guess('192.0.2.2');
  expect(await enter('192.0.2.2'), 'an office is not locked out').toBe(200);

  expect(await askInTurn(15, () => from('192.0.2.3'))).toEqual({ 401: 15 });
  expect(await askInTurn(15, () => ({ ...from('192.0.2.3'), auth: 'ann:stale' }))).toEqual({ 401: 15 });
  expect(await enter('192.0.2.3'), 'challenges and one stale password are no guesses').toBe(200);
});

test('users come and go in one process, and those who stay lose no request', async () => {
  const rig = await Rig.up();
  const other = rig.site('b.test', users('dan:4'));
  const allow = (...lines: string[]) => rig.apply([rig.site('a.test', users(...lines)), other]);
  await allow('ann:1', 'Jörg M:2:x', 'cy:3');
  const pids = await rig.pids();
  const { headers } = await rig.echo('https://a.test', { auth: 'Jörg M:2:x' });
  expect(Buffer.from(headers['x-forwarded-user'], 'latin1').toString()).toBe('Jörg M');
  expect(await rig.status('https://a.test', { auth: 'dan:4' })).toBe(401);

  const stop = rig.load('https://a.test', { auth: 'ann:1' });
  for (let round = 0; round < 5; round++) expect(await allow('ann:1', 'cy:3', `new:${round}`, ':nameless')).toEqual([]);
  expect(await stop()).toEqual(['200']);
  const enter = (auth: string) => rig.status('https://a.test', { auth });
  expect(await Promise.all(['Jörg M:2:x', 'new:3', 'new:4', 'cy:3', ':nameless'].map(enter))).toEqual([
    401, 401, 200, 200, 200,
  ]);
  expect(await rig.pids()).toEqual(pids);
  await expect.poll(() => rig.tick().then(() => rig.socket.rows('users'))).toHaveLength(5);
});

test("no route of a host with auth passes on a visitor's own X-Forwarded-User, even from a trusted proxy", async () => {
  const rig = await Rig.up();
  const admin = { path: '/admin', ...users('ann:1') };
  const sites = [
    rig.site('a.test', {}, admin),
    rig.site('open.test'),
    rig.site('*.b.test'),
    rig.site('part.b.test', admin),
    rig.site('*.c.test', users('ann:1')),
    rig.site('part.c.test', { path: '/blog' }),
  ];
  await rig.apply(sites, { web: [1] }, { trust });
  const listNames = async (address: string, more = {}) => {
    const forged = { 'X-Forwarded-User': ['root', 'boss'], X_Forwarded_User: 'root' };
    const { headers } = await rig.echo(`https://${address}`, { localAddress: '127.0.0.8', headers: forged, ...more });
    return Object.entries(headers).flatMap(([name, value]) => (/forwarded.user/.test(name) ? value : []));
  };
  for (const address of ['a.test', 'part.b.test', 'part.c.test/blog'])
    expect(await listNames(address), address).toEqual([]);
  expect(await listNames('a.test/admin', { auth: 'ann:1' })).toEqual(['ann']);
  expect(await listNames('open.test', { localAddress: '127.0.0.1' })).toEqual([]);
  expect(await listNames('open.test'), 'a trusted login service names its users').toEqual(['root, boss', 'root']);
});
