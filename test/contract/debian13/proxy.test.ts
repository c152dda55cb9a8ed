/** Routes on a real HAProxy. */

import { once } from 'node:events';
import { copyFileSync, existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import http from 'node:http';
import http2 from 'node:http2';
import https from 'node:https';
import { connect, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { emptyNetworkState } from '../../../src/model/networks/network.ts';
import { trialToken } from '../../../src/model/routes/proxy.ts';
import { routesMax } from '../../../src/model/routes/route.ts';
import { createRequest, generateKey } from '../../../src/pki/certificate.ts';
import { cleanUp } from '../../../src/worker/network/proxy/plan.ts';
import { must } from '../../e2e/hosts.ts';
import { listen, pemFor, Rig, root, serialOf } from '../proxy-rig.ts';

const plain = { secure: false };
const wrongKey = (host: string) => pemFor(host, generateKey(), createRequest(generateKey()));

describe('requests', () => {
  test('plain HTTP is redirected, except for challenges', async () => {
    const rig = await Rig.up();
    const [token, thumbprint] = ['t'.repeat(43), 'p'.repeat(43)];
    const www = rig.site('www.test', { port: undefined, redirect: 'a.test' });
    const guarded = rig.site('guarded.test', { credentials: btoa('a:b') });
    const sites = [{ ...rig.site('a.test'), thumbprint }, rig.site('own.test'), rig.site('off.test', plain)];
    expect(await rig.apply([...sites, www, guarded])).toEqual([]);
    for (const from of ['http://a.test', 'http://www.test', 'https://www.test'])
      expect(await rig.ask(`${from}/x?y`)).toMatchObject({ status: 308, headers: { location: 'https://a.test/x?y' } });
    const path = `/.well-known/acme-challenge/${token}`;
    expect((await rig.ask(`http://a.test${path}`)).body).toBe(`${token}.${thumbprint}`);
    expect((await rig.echo(`http://own.test${path}`)).url).toBe(path);
    expect(await rig.status(`http://guarded.test${path}`)).toBe(308);
    expect(await rig.status('http://off.test')).toBe(200);
  });

  test("the leader's trial of a host is no answer of its route, also before the proxy can pass it", async () => {
    const rig = await Rig.up();
    const thumbprint = 'p'.repeat(43);
    await rig.apply([rig.site('early.test', { serviceId: 'none' }), { ...rig.site('known.test'), thumbprint }]);
    const path = `/.well-known/acme-challenge/${trialToken}`;
    expect(await rig.status(`http://early.test${path}`)).toBe(404);
    expect((await rig.ask(`http://known.test${path}`)).body).toBe(`${trialToken}.${thumbprint}`);
    expect(await rig.status('http://early.test/.well-known/acme-challenge/other')).toBe(503);
    const none = { '1xx': 0, '2xx': 0, '3xx': 0, '4xx': 0, '5xx': 0 };
    await expect.poll(() => rig.part.answers()).toEqual({ 'early.test': { ...none, '5xx': 1 }, 'known.test': none });
  });

  test("a host that awaits its certificate shows an untrusted one, unless a wildcard's covers it", async () => {
    const rig = await Rig.up();
    const awaiting = (host: string) => ({ ...rig.site(host), pem: undefined, thumbprint: 'p'.repeat(43) });
    expect(await rig.apply([awaiting('a.test'), awaiting('a.x.test'), rig.site('*.x.test')])).toEqual([]);
    await expect(rig.ask('https://a.test')).rejects.toThrow(/certificate/);
    expect(await rig.status('https://a.test', { rejectUnauthorized: false })).toBe(200);
    expect(await rig.status('https://a.x.test')).toBe(200);
  });

  test('the longest path wins, by whole segments, and an exact host before a wildcard', async () => {
    const rig = await Rig.up();
    const routes = [{}, { path: '/api', serviceId: 'api' }, { path: '/api/v2', serviceId: 'api', strip: true }];
    const sites = [rig.site('a.x.test', ...routes), rig.site('*.x.test', { serviceId: 'any' })];
    await rig.apply([rig.site('a.x.test')]);
    await rig.apply(sites, { web: [1], api: [2], any: [3] });
    for (const [path, task, url = path] of [
      ['/api', 2],
      ['/api/x', 2],
      ['/apiary', 1],
      ['/a%20b/%C3%A4%2Fc;d?e=../%', 1],
      ['/api/v2?q', 2, '/?q'],
      ['/api/v2/x/?q', 2, '/x/?q'],
    ])
      expect(await rig.echo(`https://a.x.test${path}`)).toMatchObject({ task, url });
    expect((await rig.echo('https://a.x.test/api', { headers: { host: 'A.X.test.:443' } })).task).toBe(2);
    expect((await rig.echo('https://b.x.test/api')).task).toBe(3);
    expect(await rig.status('http://c.b.x.test')).toBe(404);
    expect(await rig.status('https://a.x.test', { headers: { host: 'a.x.test/api' } })).toBe(400);
  });

  test('an unknown host gets 404, an unknown name no handshake, a route without tasks 503', async () => {
    const rig = await Rig.up();
    await rig.apply([rig.site('a.test')], {});
    expect(await rig.status('http://b.test')).toBe(404);
    for (const servername of ['b.test', ''])
      await expect(rig.ask('https://a.test', { servername, rejectUnauthorized: false })).rejects.toThrow(/alert/);
    expect(await rig.ask('https://a.test')).toMatchObject({
      status: 503,
      body: expect.stringContaining('unavailable'),
    });
  });

  test('a password guards its path however that is spelled, and a lost password admits nobody', async () => {
    const rig = await Rig.up();
    const credentials = btoa('me:a b;c');
    await rig.apply([rig.site('a.test', {}, { path: '/admin', credentials }, { path: '/lost', credentials: '' })]);
    for (const path of ['/admin', '//admin', '/%61dmin/x', '/admin%2Fx', '/admin;x', '/\\admin', '/lost'])
      for (const auth of [undefined, 'me:no'])
        expect(await rig.status(`https://a.test${path}`, { auth }), path).toBe(401);
    for (const path of ['/x/../admin', '/./admin', '/x/%2e%2e/admin', '/x/..;/admin', '/%00/../admin', '/%zz'])
      expect(await rig.status(`https://a.test${path}`), path).toBe(400);
    expect(rig.seen).toEqual([]);
    for (const authorization of [`Basic ${credentials}`, `basic ${credentials}`])
      expect(await rig.status('https://a.test/admin', { headers: { authorization } })).toBe(200);
  });

  test('only a trusted proxy can say who the client is', async () => {
    const rig = await Rig.up();
    const sites = [rig.site('a.test'), rig.site('off.test', plain)];
    const names = ['forwarded', 'x-forwarded-for', 'x_forwarded_for', 'x-forwarded-host', 'x-real-ip'];
    const headers = { ...Object.fromEntries(names.map((name) => [name, '192.0.2.9'])), 'x-forwarded-proto': 'https' };
    await rig.apply(sites, undefined, { trust: { blocks: ['127.0.0.8/32', '2001:db8::/32'], proxyProtocol: false } });
    const got = (await rig.echo('http://off.test', { headers, localAddress: '127.0.0.7' })).headers;
    expect({ ...got, connection: undefined }).toEqual({
      host: 'off.test',
      'x-forwarded-host': 'off.test',
      'x-forwarded-proto': 'http',
      'x-forwarded-for': '127.0.0.7',
      'x-real-ip': '127.0.0.7',
      'x-request-id': expect.any(String),
    });
    expect(await rig.status('http://a.test', { headers })).toBe(308);
    expect((await rig.echo('http://a.test', { headers, localAddress: '127.0.0.8' })).headers).toMatchObject({
      ...headers,
      'x-forwarded-for': '192.0.2.9, 127.0.0.8',
    });

    await rig.apply(sites, undefined, { trust: { blocks: ['127.0.0.8/32'], proxyProtocol: true } });
    const withHeader = (localAddress: string) => {
      const socket = connect({ host: '127.0.0.1', port: rig.ports.http, localAddress });
      socket.write('PROXY TCP4 192.0.2.5 192.0.2.1 5 80\r\nGET / HTTP/1.0\r\nhost: off.test\r\nx-real-ip: x\r\n\r\n');
      return text(socket);
    };
    expect(await withHeader('127.0.0.8')).toContain('"x-real-ip":"192.0.2.5"');
    expect(await withHeader('127.0.0.7')).toMatch(/^HTTP\/1.1 400/);
  });

  test('h2c carries the trailers of gRPC', async () => {
    const rig = await Rig.up();
    const server = http2.createServer((_, response) => {
      response.addTrailers({ 'grpc-status': '0' });
      response.end('x');
    });
    await rig.apply([rig.site('a.test')]);
    await rig.apply([rig.site('a.test', { protocol: 'h2c', port: await listen(server, 0, '127.0.1.1') })]);
    const client = http2.connect(`https://127.0.0.1:${rig.ports.https}`, { servername: 'a.test', ca: root.certPem });
    const call = client.request({ ':authority': 'a.test', ':method': 'POST', te: 'trailers' }).end('x').resume();
    expect((await once(call, 'trailers'))[0]).toMatchObject({ 'grpc-status': '0' });
    client.destroy();
  });

  test('a refused connection costs no request, and a POST that was sent is not repeated', async () => {
    const rig = await Rig.up();
    const sites = [rig.site('a.test')];
    const twice = async (url: string, method: string) =>
      new Set([await rig.status(url, { method }), await rig.status(url, { method })]);
    await rig.apply(sites, { web: [1, 9] });
    expect(await twice('https://a.test', 'POST')).toEqual(new Set([200]));
    await rig.apply(sites, { web: [1, 2] });
    expect(await twice('https://a.test/crash', 'GET')).toEqual(new Set([200]));
    expect(await twice('https://a.test/crash', 'POST')).toEqual(new Set([200, 502]));
    expect(rig.seen.filter((line) => line === 'POST /crash')).toHaveLength(2);
  });

  test('only silence ends a request, and a WebSocket may be silent for longer', async () => {
    const rig = await Rig.up(4_000);
    await rig.apply([rig.site('a.test')]);
    const webSocket = await rig.webSocket('a.test');
    const slow = ['/upload', '/stream'].map((path) => rig.request(`https://a.test${path}`, { method: 'POST' }));
    const bodies = slow.map(async (request) => text((await once(request, 'response'))[0]));
    const silent = sleep(1_000).then(() => rig.status('https://a.test/silent'));
    while ((await Promise.race([silent, sleep(100)])) === undefined) for (const request of slow) request.write('.');
    for (const request of slow) request.end('end');
    expect(await silent).toBe(504);
    expect(await Promise.all(bodies)).toEqual([expect.stringContaining('/upload'), expect.stringMatching(/^\.+end$/)]);
    expect(await webSocket.echoes()).toBe(true);
  });

  test('answers are counted by route and status class, and a new route begins at zero', async () => {
    const rig = await Rig.up();
    const none = { '1xx': 0, '2xx': 0, '3xx': 0, '4xx': 0, '5xx': 0 };
    await rig.apply([rig.site('a.test', {}, { path: '/x', credentials: '', serviceId: 'none' })]);
    for (const path of ['/', '/', '/500', '/x']) await rig.ask(`https://a.test${path}`);
    await rig.ask('http://a.test');
    const counted = { 'a.test': { ...none, '2xx': 2, '3xx': 1, '5xx': 1 } };
    await expect.poll(() => rig.part.answers()).toEqual({ ...counted, 'a.test/x': { ...none, '4xx': 1 } });
    await rig.apply([rig.site('a.test')], { web: [2] });
    await rig.apply([rig.site('a.test'), rig.site('b.test')]);
    expect(await rig.part.answers()).toEqual({ ...counted, 'b.test': none });
  });
});

describe('changes', () => {
  test('a task that has left is busy until its requests end, whatever its streams do', async () => {
    const rig = await Rig.up();
    const sites = [rig.site('a.test')];
    await rig.apply(sites);
    const webSocket = await rig.webSocket('a.test');
    await once(
      rig
        .request('https://a.test/events')
        .on('error', () => {})
        .end(),
      'response',
    );
    const upload = rig.request('https://a.test/upload', { method: 'POST' });
    upload.write('.');
    await expect.poll(() => rig.seen).toContain('POST /upload');
    await rig.sync();
    expect(rig.part.busyTasks()).toEqual([]);
    await rig.apply(sites, { web: [2] });
    expect(rig.part.busyTasks()).toEqual(['t1']);
    expect((await once(upload.end(), 'response'))[0].resume().statusCode).toBe(200);
    await expect.poll(() => rig.tick().then(() => rig.part.busyTasks())).toEqual([]);
    expect(await webSocket.echoes()).toBe(true);
  });

  test('the proxy finds dead tasks by itself, and tells a balancer if it reaches none', async () => {
    const rig = await Rig.up();
    const sites = [rig.site('a.test')];
    const up = () => rig.status('http://127.0.0.1/.tscluster/up');
    await rig.apply(sites, {});
    const withoutHost = connect(rig.ports.http, '127.0.0.1');
    withoutHost.write('GET /.tscluster/up HTTP/1.0\r\n\r\n');
    expect(await text(withoutHost)).toMatch(/^HTTP\/1.1 200/);
    // More dead ones than a request has tries.
    await rig.apply(sites, { web: [1, 5, 6, 7, 8, 9] });
    await expect.poll(() => rig.part.accepting()).toEqual({ 'a.test': 1 });
    for (let round = 0; round < 6; round++) expect((await rig.echo('https://a.test')).task).toBe(1);
    expect(await up()).toBe(200);
    await rig.apply(sites, { web: [9] });
    await rig.part.close();
    await expect.poll(up).toBe(503);
    await listen(
      http.createServer((_, response) => response.end()),
      rig.ports.task,
      '127.0.1.9',
    );
    expect(await rig.status('https://a.test')).toBe(200);
    await expect.poll(up).toBe(200);
  });

  test('new tasks, targets, routes and certificates cost no request and no WebSocket', async () => {
    const rig = await Rig.up();
    await rig.apply([rig.site('a.test')]);
    const [pids, webSocket, stop] = [await rig.pids(), await rig.webSocket('a.test'), rig.load('https://a.test')];
    for (let round = 0; round < 20; round++) {
      const [serviceId, tasks] = [`s${Math.floor(round / 3)}`, round % 2 === 0 ? [3, 4] : [1, 2]];
      const site = rig.site('a.test', { serviceId });
      expect(await rig.apply([site, rig.site(`n${round}.test`)], { [serviceId]: tasks })).toEqual([]);
      const { serial, body } = await rig.ask('https://a.test');
      expect(serial).toBe(serialOf(site));
      expect(tasks).toContain(JSON.parse(body).task);
    }
    // What happens two minutes later.
    const { maps, servers } = await rig.socket.observe();
    const aged = new Map([...servers].map(([name, server]) => [name, { ...server, seconds: 120 }]));
    expect(await rig.socket.tell(cleanUp(rig.state, { maps, servers: aged }))).toContain('Server deleted');
    expect(await stop()).toEqual(['200']);
    expect(await webSocket.echoes()).toBe(true);
    expect(await rig.pids()).toEqual(pids);
    expect(await rig.socket.list('show ssl cert')).toHaveLength(2);
  });

  test('the sessions of a task end when its node is down', async () => {
    const rig = await Rig.up();
    const sites = [rig.site('a.test')];
    await rig.apply(sites);
    const webSocket = await rig.webSocket('a.test');
    await rig.apply(sites, {});
    expect(await webSocket.echoes()).toBe(true);
    await rig.apply(sites, {}, { peers: new Map([['n', { ...rig.state.peers.get('n'), down: true }]]) });
    await webSocket.closed;
  });

  test('a bad certificate affects no other site, and its own keeps the earlier one', async () => {
    const rig = await Rig.up();
    const good = rig.site('a.test');
    const refused = [expect.stringMatching(/^HAProxy refuses the certificate of a.test: .*key/)];
    expect(await rig.apply([{ ...good, pem: wrongKey('a.test') }, rig.site('b.test')])).toEqual(refused);
    expect(await rig.status('https://b.test')).toBe(200);
    // As a daemon leaves it that is killed between two commands.
    await rig.socket.ask('new ssl cert half');
    await rig.socket.ask(`set ssl cert half <<\n${root.certPem.trim()}\n`);
    expect(await rig.apply([good])).toEqual([]);
    expect(await rig.apply([{ ...good, pem: wrongKey('a.test') }, rig.site('c.test')])).toEqual(refused);
    expect((await rig.ask('https://a.test')).serial).toBe(serialOf(good));
    expect(await rig.status('https://c.test')).toBe(200);
    await expect(rig.ask('https://b.test')).rejects.toThrow(/alert/);
  });

  test('as many routes as a cluster may have are replaced at once', async () => {
    const rig = await Rig.up();
    for (const name of ['a', 'b']) {
      const sites = Array.from({ length: routesMax }, (_, at) => rig.site(`${name}${at}.test`, plain));
      expect(await rig.apply(sites, { web: [name === 'a' ? 1 : 2] })).toEqual([]);
      expect(Object.keys(await rig.part.answers()).toSorted()).toEqual(sites.map(({ host }) => host).toSorted());
    }
    for (const at of [0, 500, routesMax - 1]) expect((await rig.echo(`http://b${at}.test`)).task).toBe(2);
  });
});

describe('the process', () => {
  test('it runs only while there are sites, without root, and no file has a key', async () => {
    const rig = await Rig.up();
    await rig.apply([]);
    expect([await rig.pids(), existsSync(rig.socket.dir)]).toEqual([[], false]);
    await rig.apply([rig.site('a.test')]);
    await rig.webSocket('a.test');
    const [pid] = await rig.pids();
    expect(readFileSync(`/proc/${pid}/status`, 'utf8')).toMatch(/Uid:(\t65534){4}\n[^]*CapPrm:\t0+\n/);
    expect(readdirSync(rig.socket.dir)).toEqual([
      'certificates.list',
      'empty',
      'haproxy.cfg',
      'haproxy.sock',
      'interim.lua',
    ]);
    const upload = rig.request('https://a.test/last', { method: 'POST' });
    upload.write('.');
    await expect.poll(() => rig.seen).toContain('POST /last');
    await rig.apply([]);
    expect((await once(upload.end(), 'response'))[0].resume().statusCode).toBe(200);
    await expect.poll(() => rig.tick().then(() => rig.pids())).toEqual([]);
    expect(existsSync(rig.socket.dir)).toBe(false);
  });

  test('a new daemon keeps it, and hands over for another configuration or program', async () => {
    const rig = await Rig.up();
    await rig.apply([rig.site('a.test')]);
    const [pids, webSocket, stop] = [await rig.pids(), await rig.webSocket('a.test'), rig.load('https://a.test')];
    await rig.part.close();
    rig.startDaemon();
    await rig.part.sync({ state: emptyNetworkState, sandboxes: new Map(), isFromDisk: true });
    await rig.apply([rig.site('a.test')], { web: [2] });
    expect([await rig.pids(), (await rig.echo('https://a.test')).task]).toEqual([pids, 2]);

    await rig.part.close();
    rig.startDaemon(200_000);
    expect(await rig.sync()).toEqual([]);
    const second = (await rig.socket.info())?.pid;
    expect(pids).not.toContain(second);

    rig.install('[ "$1" = -v ] || { echo broken >&2; exit 1; }');
    await expect.poll(() => rig.tick().then(() => rig.problems[0])).toMatch(/earlier HAProxy still serves.*broken/);
    rig.install();
    await expect.poll(() => rig.tick().then(() => rig.problems)).toEqual([]);
    expect((await rig.socket.info())?.pid).not.toBe(second);
    expect(await stop()).toEqual(['200']);
    expect(await webSocket.echoes()).toBe(true);
    await rig.part.destroy();
    await expect.poll(() => rig.pids()).toEqual([]);
  });

  test('connections from before a hand-over follow later changes', async () => {
    const rig = await Rig.up();
    await rig.apply([rig.site('a.test')]);
    const keptAlive = async (scheme: string) => {
      const agent = new (scheme === 'http' ? http : https).Agent({ keepAlive: true, localAddress: '127.0.0.7' });
      await rig.ask(`${scheme}://a.test`, { agent });
      return { agent };
    };
    const [post, guarded, upgraded, clear] = await Promise.all(['https', 'https', 'https', 'http'].map(keptAlive));
    await rig.part.close();
    rig.startDaemon(200_000);
    await rig.sync();
    await rig.apply([rig.site('a.test', {}, { path: '/admin', credentials: '' })], { web: [2] });
    expect(await rig.pids()).toHaveLength(2);

    expect(await rig.echo('https://a.test/x?y', { ...post, method: 'POST' })).toMatchObject({
      task: 2,
      url: '/x?y',
      headers: { 'x-forwarded-for': '127.0.0.7', 'x-forwarded-proto': 'https' },
    });
    expect([await rig.status('https://a.test/admin', guarded), await rig.status('http://a.test', clear)]).toEqual([
      401, 308,
    ]);
    expect(await (await rig.webSocket('a.test', upgraded)).echoes()).toBe(true);
  });

  test("the package's removal ends it", async () => {
    const rig = await Rig.up();
    await rig.apply([rig.site('a.test')]);
    await rig.part.close();
    const script = readFileSync(new URL('../../../packaging/stop-proxy.sh', import.meta.url), 'utf8');
    const pattern = rig.socket.dir.replace(/.*\//, '/run/').replace(/[0-9a-f]{16}/, '*');
    expect(script).toContain(pattern);
    await must('sh', ['-s'], script.replace(pattern, rig.socket.dir)); // spares this machine's other proxies
    await expect.poll(() => rig.pids()).toEqual([]);
    expect(existsSync(rig.socket.dir)).toBe(false);
  });

  test('one that dies is started again, each time later', async () => {
    const rig = await Rig.up();
    await rig.apply([rig.site('a.test')]);
    for (const waitMs of [1_000, 2_000, 4_000]) {
      const diedAt = rig.clock.monotonic();
      for (const pid of await rig.pids()) process.kill(pid, 'SIGKILL');
      await expect.poll(() => rig.sync()).toEqual([expect.stringContaining('HAProxy has ended')]);
      expect(rig.part.isBehind).toBe(false);
      await expect.poll(() => rig.status('https://a.test').catch(({ code }) => code)).toBe('ECONNREFUSED');
      while (rig.clock.monotonic() < diedAt + waitMs) {
        expect(await rig.sync()).toHaveLength(1);
        await rig.tick();
      }
      await expect.poll(() => rig.problems).toEqual([]);
      expect(await rig.status('https://a.test')).toBe(200);
    }
  });

  test('one whose folder was deleted is replaced', async () => {
    const rig = await Rig.up();
    await rig.apply([rig.site('a.test')]);
    rmSync(rig.socket.dir, { recursive: true });
    await rig.apply([rig.site('b.test')]);
    await expect.poll(() => rig.tick().then(() => rig.problems)).toEqual([]);
    expect(await rig.status('https://b.test')).toBe(200);
  });

  test.each([
    ['at rest', false],
    ['during a change, which it holds back,', true],
  ])('one that hangs %s is replaced within 30 s', async (_, isChanging) => {
    const rig = await Rig.up();
    await rig.apply([rig.site('a.test')]);
    const [pid] = await rig.pids();
    process.kill(pid, 'SIGSTOP');
    const change = isChanging && rig.sync().then((problems) => [problems, rig.part.isBehind]);
    for (let second = 0; second < 28 && (await rig.pids()).includes(pid); second++) await rig.clock.advance(1_000);
    await expect.poll(() => rig.pids()).not.toContain(pid);
    expect(await change).toEqual(isChanging && [['HAProxy does not answer within 10 s'], true]);
    await expect.poll(() => rig.tick().then(() => rig.status('https://a.test'))).toBe(200);
  });

  test('one whose library was upgraded hands over, and loses nothing', async () => {
    const rig = await Rig.up();
    const library = `${rig.stateDir}/libown.so.1`;
    const original = /\/\S+\/libdl\.so\.2/.exec(readFileSync('/proc/self/maps', 'utf8'))?.[0];
    copyFileSync(original, library);
    rig.install(`LD_PRELOAD=${library} exec haproxy "$@"`);
    await rig.apply([rig.site('a.test')]);
    const [[pid], webSocket, stop] = [await rig.pids(), await rig.webSocket('a.test'), rig.load('https://a.test')];
    rmSync(library);
    copyFileSync(original, library);
    await expect.poll(() => rig.tick().then(() => rig.socket.info())).not.toMatchObject({ pid });
    expect([await rig.sync(), await stop(), await webSocket.echoes()]).toEqual([[], ['200'], true]);
    expect(await rig.pids()).toHaveLength(2);
  });

  test("a node's own copy of the sites starts one, but does not change one that runs", async () => {
    const rig = await Rig.up();
    await rig.apply([rig.site('old.test')]);
    const stored = { state: rig.state, sandboxes: new Map(), isFromDisk: true };
    await rig.apply([rig.site('new.test')]);
    await rig.part.close();
    rig.startDaemon();
    await rig.part.sync(stored);
    expect(await rig.status('https://new.test')).toBe(200);
    await rig.part.destroy();
    await expect.poll(() => rig.tick().then(() => rig.pids())).toEqual([]);
    // A process that ends keeps its ports for a moment, and the next start waits for the clock.
    rig.state = stored.state;
    await expect.poll(() => rig.part.sync(stored).finally(() => rig.tick())).toEqual([]);
    expect(await rig.status('https://old.test')).toBe(200);
  });

  test('a missing or old HAProxy and a taken port are reported, and hold back nothing', async () => {
    const rig = await Rig.up();
    const says = async (words: string) => {
      expect(await rig.apply([rig.site('a.test')])).toEqual([expect.stringContaining(words)]);
      expect(rig.part.isBehind).toBe(false);
    };
    rmSync(rig.program);
    await says('haproxy is not installed');
    rig.install('echo "HAProxy version 2.4.24-0ubuntu0.22.04.1 2023/10/31"');
    await says('HAProxy 2.4 is too old: install 2.6 or newer');
    const other = createServer();
    await listen(other, rig.ports.https);
    rig.install();
    await says(`another program has tcp/${rig.ports.https}: stop it`);
    other.close();
    await expect.poll(() => rig.tick().then(() => rig.problems)).toEqual([]);
    expect(await rig.status('https://a.test')).toBe(200);
  });
});
