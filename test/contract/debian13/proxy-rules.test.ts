/** What a real HAProxy tells tasks about a request, whom it lets in, and what it logs. */
import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import { expect, test } from 'vitest';
import { listen, Rig } from '../proxy-rig.ts';

const trust = { blocks: ['127.0.0.8/32', '198.51.100.0/24'], proxyProtocol: false };
const forwarded = (chain: string | string[], localAddress = '127.0.0.8') => ({
  localAddress,
  headers: { 'x-forwarded-for': chain, 'x-real-ip': '203.0.113.66' },
});
const only = (...allow: string[]) => ({ credentials: '', guard: { allow } });

test('a task learns its stripped prefix, and gets the password unless its route keeps it', async () => {
  const rig = await Rig.up();
  const credentials = btoa('me:pw');
  await rig.apply([rig.site('a.test', { credentials }, { path: '/a/b', strip: true, credentials, stripAuth: true })]);
  const got = async (path: string) => {
    const { headers } = await rig.echo(`https://a.test${path}`, {
      auth: 'me:pw',
      headers: { 'x-forwarded-prefix': '/x' },
    });
    return [headers['x-forwarded-prefix'], headers['authorization']];
  };
  expect([await got('/'), await got('/a/b/c')]).toEqual([
    [undefined, `Basic ${credentials}`],
    ['/a/b', undefined],
  ]);
});

test('behind trusted proxies a task gets one X-Forwarded-For, and the client in X-Real-IP', async () => {
  const rig = await Rig.up();
  const server = http.createServer((request, response) => response.end(JSON.stringify(request.headersDistinct)));
  await rig.apply([rig.site('a.test', { port: await listen(server, 0, '127.0.1.1') })], undefined, { trust });
  for (const [client, ...lines] of [
    ['192.0.2.1', '192.0.2.1'],
    ['192.0.2.1', '203.0.113.66, 192.0.2.1', '198.51.100.1'],
    ['192.0.2.1', '192.0.2.1:4711'],
    ['192.0.2.1', '::ffff:192.0.2.1'],
    ['2001:db8::1', '[2001:db8::1]:4711'],
    ['198.51.100.1', '198.51.100.1'],
  ])
    expect(await rig.echo('https://a.test', forwarded(lines))).toMatchObject({
      'x-forwarded-for': [`${lines.join(', ')}, 127.0.0.8`],
      'x-real-ip': [client],
    });
});

test('an h2c route takes WebSockets', async () => {
  const rig = await Rig.up();
  await rig.apply([rig.site('other.test')]);
  await rig.apply([rig.site('a.test', { protocol: 'h2c' })]);
  expect(await (await rig.webSocket('a.test')).echoes()).toBe(true);
});

test('a client cannot switch to HTTP/2 with a task, which would take it past the routes', async () => {
  const rig = await Rig.up();
  const offers: string[] = [];
  const server = http.createServer((_, response) => response.end());
  server.on('upgrade', ({ headers }, socket) => {
    offers.push(headers.upgrade);
    socket.end(`HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: ${headers.upgrade}\r\n\r\n`);
  });
  await rig.apply([rig.site('a.test', { port: await listen(server, 0, '127.0.1.1') })]);
  const offer = async (upgrade: string | string[]) => {
    const headers = { connection: 'Upgrade, HTTP2-Settings', upgrade, 'http2-settings': '' };
    const request = rig.request('https://a.test', { headers }).end();
    const [response] = await Promise.race([once(request, 'response'), once(request, 'upgrade')]);
    request.destroy();
    return response.statusCode;
  };
  for (const upgrade of ['h2c', 'H2C', 'h2', 'h2c-14']) expect(await offer(upgrade), upgrade).toBe(200);
  // Newer versions of HAProxy pass the other offer on.
  for (const upgrade of ['other, h2c', ['other', 'h2c']]) expect(await offer(upgrade)).toBeOneOf([101, 200]);
  expect(await offer('other')).toBe(101);
  expect(offers.filter((one) => /h2/i.test(one))).toEqual([]);
});

test('500 header lines, or 30 KiB in a few, pass in both directions', async () => {
  const rig = await Rig.up();
  const large = { maxHeaderSize: 100_000 };
  const lines = (count: number, bytes: number) =>
    Object.fromEntries(Array.from({ length: count }, (_, at) => [`h${at}`, 'x'.repeat(bytes)]));
  const server = http.createServer(large, ({ url }, response) =>
    response.writeHead(200, lines(...url.split('/').slice(1).map(Number))).end(),
  );
  await rig.apply([rig.site('a.test', { port: await listen(server, 0, '127.0.1.1') })]);
  const both = async (count: number, bytes: number) => [
    await rig.status('https://a.test/0/0', { headers: lines(count, bytes) }).catch(() => 400),
    await rig.status(`https://a.test/${count}/${bytes}`, large),
  ];
  expect([await both(500, 20), await both(10, 3072)].flat()).toEqual([200, 200, 200, 200]);
  const tooLarge = expect.toBeOneOf([400, 431]); // the latter since HAProxy 3.2
  expect([await both(520, 1), await both(11, 3072)].flat()).toEqual([tooLarge, 502, tooLarge, 502]);
  const told = { status: 502, reason: expect.stringContaining('headers are too many') };
  await expect.poll(() => rig.part.log({ status: '5xx' })).toMatchObject({ requests: [told, told] });
});

test('the task judges a path on which no choice depends', async () => {
  const rig = await Rig.up();
  const admin = { path: '/admin', credentials: '' };
  await rig.apply([
    rig.site('a.test'),
    rig.site('*.any.test'),
    rig.site('*.x.test'),
    rig.site('b.x.test', admin),
    rig.site('c.test', { credentials: '' }),
  ]);
  for (const path of ['/50%-off', '/100%.pdf', '/f/.%2Fx', '/f/../admin']) {
    for (const host of ['a.test', 'b.any.test']) expect((await rig.echo(`https://${host}${path}`)).url).toBe(path);
    expect([await rig.status(`https://b.x.test${path}`), await rig.status(`https://c.test${path}`)]).toEqual([
      400, 401,
    ]);
  }
  expect(await rig.status('http://a.test/.well-known/acme-challenge/../../x')).toBe(308);
});

test('allow holds for each spelling of its path, beside a password, and lets challenges pass', async () => {
  const rig = await Rig.up();
  const guard = { allow: ['127.0.0.7/32'], credentials: btoa('me:pw') };
  await rig.apply([
    rig.site('a.test', {}, { path: '/admin', credentials: '', guard }),
    { ...rig.site('b.test', only('192.0.2.0/24')), thumbprint: 'p'.repeat(43) },
  ]);
  for (const path of ['/admin', '//admin', '/%61dmin/x', '/admin%2Fx', '/admin;x', '/\\admin', '/Admin', '/%41DMIN/x'])
    expect(await rig.status(`https://a.test${path}`, { auth: 'me:pw' }), path).toBe(403);
  expect(await rig.status(`http://b.test/.well-known/acme-challenge/${'t'.repeat(43)}`)).toBe(200);
  expect(await rig.status('https://a.test/admin', { localAddress: '127.0.0.7' })).toBe(401);
  expect(rig.seen).toEqual([]);
  expect(await rig.status('https://a.test/admin', { localAddress: '127.0.0.7', auth: 'me:pw' })).toBe(200);
});

test('a protected path matches in any case, and an open one only as it is written', async () => {
  const rig = await Rig.up();
  const locked = (path: string) => ({ path, credentials: btoa('me:pw'), serviceId: 'staff' });
  const sites = [
    rig.site('a.test', {}, locked('/admin'), { path: '/admin/public' }, { path: '/ADMIN/help' }, locked('/Files')),
    rig.site('b.test', locked(''), { path: '/public' }),
    rig.site('c.test', locked('/admin'), { path: '/Admin' }),
    rig.site('*.x.test', {}, locked('/private')),
    rig.site('partial.x.test', locked('/admin')),
    rig.site('whole.x.test', {}),
  ];
  await rig.apply([rig.site('other.test')]);
  expect(await rig.apply(sites, { web: [1], staff: [2] })).toEqual([]);
  const expected = {
    'a.test/Admin': 401,
    'a.test/aDMIN/x': 401,
    'a.test/Administration': 200,
    'a.test/admin/public': 200,
    'a.test/admin/Public': 401,
    'a.test/Admin/public': 401,
    'a.test/ADMIN/help': 200,
    'a.test/files': 401,
    'b.test/public/': 200,
    'b.test/PUBLIC/': 401,
    'c.test/Admin': 200,
    'c.test/ADMIN': 401,
    'any.x.test/Private': 401,
    'partial.x.test/Admin': 401,
    'partial.x.test/Private': 401,
    'whole.x.test/Private': 200,
  };
  const statuses = Object.keys(expected).map(async (address) => [address, await rig.status(`https://${address}`)]);
  expect(Object.fromEntries(await Promise.all(statuses))).toEqual(expected);
  expect(await rig.echo('https://a.test/Admin/X', { auth: 'me:pw' })).toMatchObject({ task: 2, url: '/Admin/X' });
  await rig.apply([rig.site('a.test', {}, { path: '/admin', serviceId: 'staff' })], { web: [1], staff: [2] });
  expect(await rig.echo('https://a.test/Admin')).toMatchObject({ task: 1 });
});

test('a process of 0.8.0, which has no map of protected paths, serves on', async () => {
  const rig = await Rig.up();
  rig.install('[ "$1" = -v ] || sed -i /txn.guarded/d "$3"; exec haproxy "$@"');
  await rig.apply([rig.site('other.test')]);
  expect(await rig.apply([rig.site('a.test', {}, { path: '/admin', credentials: '' })])).toEqual([]);
  expect([await rig.status('https://a.test/'), await rig.status('https://a.test/admin')]).toEqual([200, 401]);
});

test('nested blocks of two routes both hold, and only a trusted proxy names the client', async () => {
  const rig = await Rig.up();
  const sites = [
    rig.site('wide.test', only('192.0.2.0/25', '2001:db8::/33')),
    rig.site('narrow.test', only('192.0.2.10/31')),
    rig.site('four.test', only('0.0.0.0/0')),
  ];
  await rig.apply(sites.slice(0, 1));
  await rig.apply(sites, undefined, { trust });
  for (const [chain, ...statuses] of [
    ['192.0.2.11', 200, 200, 200],
    ['192.0.2.12', 200, 403, 200],
    ['192.0.2.127', 200, 403, 200],
    ['192.0.2.128', 403, 403, 200],
    ['2001:db8:7fff::1', 200, 403, 403],
    ['2001:db8:8000::1', 403, 403, 403],
    ['c000:20b::', 403, 403, 403],
    ['192.0.2.11, 203.0.113.1', 403, 403, 200],
    ['192.0.2.11, unknown', 403, 403, 403],
  ])
    expect(await Promise.all(sites.map(({ host }) => rig.status(`https://${host}`, forwarded(chain)))), chain).toEqual(
      statuses,
    );
  expect(await rig.status('https://wide.test', forwarded('192.0.2.11', '127.0.0.7'))).toBe(403);
});

test('kept connections never lend one client the address of another, and a changed list costs no request', async () => {
  const rig = await Rig.up();
  await rig.apply([rig.site('a.test')]);
  const stop = rig.load('https://a.test');
  const agents = ['127.0.0.1', '127.0.0.7'].map((localAddress) => new https.Agent({ keepAlive: true, localAddress }));
  for (let round = 0; round < 10; round++) {
    await rig.apply([rig.site('a.test', only('127.0.0.1/32', `192.0.2.${round}/32`))]);
    expect(await Promise.all(agents.map((agent) => rig.status('https://a.test', { agent })))).toEqual([200, 403]);
  }
  expect(await stop()).toEqual(['200']);
  await expect.poll(() => rig.tick().then(() => rig.socket.rows('allowed'))).toHaveLength(2);
});

test('the list and the tasks of an old row stay for ten seconds, also under a new daemon, and serve nobody else', async () => {
  const rig = await Rig.up();
  const tasks = { web: [1], next: [2] };
  const old = [rig.site('a.test', only('127.0.0.1/32', '127.0.0.7/32'))];
  const next = [rig.site('a.test', { ...only('127.0.0.1/32'), serviceId: 'next' })];
  const keptAfter = async (seconds: number) => {
    for (let second = 0; second < seconds; second++) await rig.tick();
    await rig.sync(false);
    const { maps, servers } = await rig.socket.observe();
    return [maps.allowed.size, [...servers].some(([name, { isEnabled }]) => isEnabled && name.includes('/t1:'))];
  };
  // What is used again gets its whole time again.
  for (let round = 0; round < 2; round++) {
    await rig.apply(old, tasks);
    await rig.apply(next, tasks);
    expect(await keptAfter(9)).toEqual([3, true]);
  }
  expect(await rig.status('https://a.test', { localAddress: '127.0.0.7' })).toBe(403);
  expect((await rig.echo('https://a.test')).task).toBe(2);
  await rig.part.close();
  rig.startDaemon();
  await rig.sync();
  expect(await keptAfter(9)).toEqual([3, true]);
  expect(await keptAfter(1)).toEqual([1, false]);

  await rig.apply(old, tasks);
  await rig.apply(next, tasks);
  await rig.apply(next, { next: [2] });
  expect(await keptAfter(0), 'a task that leaves is disabled at once').toEqual([3, false]);
});

test('the log has each request once, without its query, and says why one failed', async () => {
  const rig = await Rig.up();
  await rig.apply(
    [rig.site('a.test'), rig.site('none.test', { serviceId: 'none' }), rig.site('deaf.test', { serviceId: 'deaf' })],
    { web: [1], deaf: [9] },
  );
  let after = '';
  const logs = async (request: object) => {
    await expect.poll(() => rig.part.log({ after })).toMatchObject({ requests: [request], hasGap: false });
    after = (await rig.part.log({})).cursor;
  };
  await rig.ask('http://127.0.0.1/.tscluster/up');
  await rig.ask('https://a.test/x%0A?token=secret', { localAddress: '127.0.0.7' });
  await logs({ client: '127.0.0.7', method: 'GET', host: 'a.test', path: '/x%0A', status: 200, taskId: 't1' });
  expect(await rig.socket.ask('show events requests')).not.toContain('secret');
  for (const [url, status, reason] of [
    ['a.test/crash', 502, 'closed the connection without an answer'],
    ['none.test', 503, 'no task of the service'],
    ['deaf.test', 503, 'refused the connection'],
  ]) {
    await rig.ask(`https://${url}`);
    await logs({ status, reason: expect.stringContaining(reason) });
  }
  const request = rig
    .request('https://a.test/silent')
    .on('error', () => {})
    .end();
  await expect.poll(() => rig.seen).toContain('GET /silent');
  request.destroy();
  await logs({ status: 499, reason: 'the client left' });
  await rig.ask('https://a.test/500');
  await logs({ status: 500 });

  await rig.overrunRing();
  expect(await rig.part.log({ after, host: 'a.test' })).toMatchObject({ requests: [], hasGap: true });
  expect((await rig.part.log({ status: '5xx', host: 'a.test' })).requests).toMatchObject([
    { status: 502 },
    { status: 500 },
  ]);
});

test('the log says who asked, and has the id that the task got', async () => {
  const rig = await Rig.up();
  await rig.apply([rig.site('a.test'), rig.site('staff.test', { credentials: btoa('ann b:1') })]);
  const find = async (path: string) => (await rig.part.log({})).requests.find((request) => request.path === path);
  const userAgent = 'Bot/1 (a|b} "c" #41)';
  const headers = { 'user-agent': userAgent, referer: 'https://b.test/reset?token=secret', accept: 'text/html' };
  const { body } = await rig.ask('https://staff.test/one', { headers, auth: 'ann b:1' });
  const requestId = JSON.parse(body).headers['x-request-id'];
  expect(requestId).toMatch(/^[0-9A-F]{24}$/);
  await expect
    .poll(() => find('/one'))
    .toMatchObject({ userAgent, referrer: 'https://b.test/reset', user: 'ann b', requestId });
  const { bytes, taskMs, durationMs } = await find('/one');
  expect([bytes > body.length, taskMs <= durationMs]).toEqual([true, true]);

  const long = { 'user-agent': '{'.repeat(900), referer: '{'.repeat(900), 'x-request-id': 'own' };
  const path = `/${'x'.repeat(255)}`;
  const echoed = await rig.echo(`https://a.test${path.padEnd(5_000, 'y')}`, { headers: long });
  expect(echoed.headers['x-request-id']).toBe('own');
  expect(Object.keys(echoed.headers).join()).not.toContain('tscluster');
  await expect.poll(() => find(path)).toMatchObject({ userAgent: '{'.repeat(200), requestId: 'own', serviceId: 'web' });
});

test('a process of 0.9.0, which has no maps of users and pages, serves on', async () => {
  const rig = await Rig.up();
  rig.install('[ "$1" = -v ] || sed -i "/users.map/d; /pages.map/d" "$3"; exec haproxy "$@"');
  await rig.apply([rig.site('other.test')]);
  const site = rig.site('a.test', { page: btoa('down') }, { path: '/admin', credentials: btoa('ann:1') });
  expect(await rig.apply([site])).toEqual([]);
  expect([await rig.status('https://a.test/'), await rig.status('https://a.test/admin')]).toEqual([200, 401]);
});
