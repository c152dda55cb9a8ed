import { writeFileSync } from 'node:fs';
import { Socket } from 'node:net';
import { describe, expect, test } from 'vitest';
import type { Clock } from '../../lib/clock.ts';
import { connectToAny } from '../../lib/connect.ts';
import { realClock } from '../../lib/real.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { proxyFor } from '../../model/networks/proxy.ts';
import { Outbound } from './outbound.ts';
import { type Answer, localhost, serve, startProxy, testCa } from './testing/servers.ts';

function client(env: Record<string, string> = {}, clock: Clock = realClock) {
  const outbound = new Outbound({ clock, env, lookup: localhost });
  return async (url: string, signal?: AbortSignal) =>
    String(await (await outbound.send({ method: 'GET', url: new URL(url), headers: {}, signal })).text(100));
}

describe('a name with several addresses', () => {
  function dial(addresses: string[]) {
    const clock = new VirtualClock();
    const abort = new AbortController();
    const sockets = new Map<string, Socket>();
    const open = (address: string) => sockets.set(address, new Socket()).get(address) as Socket;
    return { clock, abort, sockets, done: connectToAny(clock, addresses, open, abort.signal) };
  }

  test('reaches a distant host although its last address fails at once', async () => {
    const { clock, sockets, done } = dial(['192.0.2.1', '192.0.2.2', '2001:db8::1', '2001:db8::2']);
    await clock.advance(3_000);
    expect([...sockets.keys()]).toEqual(['192.0.2.1', '2001:db8::1', '192.0.2.2', '2001:db8::2']);
    sockets.get('2001:db8::2')?.emit('error', new Error('ENETUNREACH'));
    sockets.get('192.0.2.1')?.emit('connect');
    expect(await done).toBe(sockets.get('192.0.2.1'));
    expect([...sockets.values()].slice(0, 3).map(({ destroyed }) => destroyed)).toEqual([false, true, true]);
  });

  test('fails with the reason of each', async () => {
    const { sockets, done } = dial(['::1', '127.0.0.1']);
    sockets.get('::1')?.emit('error', new Error('no route'));
    sockets.get('127.0.0.1')?.emit('error', new Error('refused'));
    await expect(done).rejects.toThrow('no route; refused');
  });

  test('leaves no attempt open when it is given up', async () => {
    const { clock, abort, sockets, done } = dial(['::1', '127.0.0.1']);
    abort.abort(new Error('enough'));
    await expect(done).rejects.toThrow('enough');
    await clock.advance(3_000);
    expect([...sockets.values()].map(({ destroyed }) => destroyed)).toEqual([true]);
  });
});

describe('a request', () => {
  test('uses the connection of the one before', async () => {
    const server = await serve('a.test', () => [200, 'hello']);
    const get = client();
    await get(server.url);
    await new Promise<void>((resolve) => realClock.defer(resolve));
    expect(await get(server.url)).toBe('hello');
    expect(server.sockets).toHaveLength(1);
  });

  test('waits for a cache that fetches first, but not for ever', async () => {
    const clock = new VirtualClock();
    const answer = Promise.withResolvers<Answer>();
    const server = await serve('a.test', ({ path }) => (path === '/slow' ? answer.promise : new Promise(() => {})));
    const get = client({}, clock);
    const [slow, never] = [get(`${server.url}/slow`), get(server.url).catch((error) => error)];
    await expect.poll(() => server.seen, { timeout: 60_000 }).toHaveLength(2);
    await clock.advance(45_000);
    answer.resolve([200, 'late']);
    expect(await slow).toBe('late');
    await clock.advance(15_000);
    expect(await never).toMatchObject({ kind: 'unavailable', message: `${server.url}: timeout: no answer` });
  });

  test('that cannot connect ends by its limit, or when it is cancelled', async () => {
    const clock = new VirtualClock();
    const outbound = new Outbound({ clock, env: {}, lookup: () => new Promise(() => {}) });
    const abort = new AbortController();
    const send = (signal?: AbortSignal) =>
      outbound.send({ method: 'GET', url: new URL('http://a.test'), headers: {}, signal }).catch((error) => error);
    const [cancelled, late] = [send(abort.signal), send()];
    abort.abort();
    expect(await cancelled).toMatchObject({ kind: 'cancelled' });
    await clock.advance(15_000);
    expect(await late).toMatchObject({ kind: 'unavailable', message: 'http://a.test: timeout: no connection' });
  });

  test.each(['SSL_CERT_FILE', 'NODE_EXTRA_CA_CERTS'])('trusts a CA from the moment that %s has it', async (name) => {
    const ca = testCa();
    const server = await serve('a.test', () => [200, 'hello'], ca.issue('a.test'));
    const get = client({ [name]: ca.systemFile });
    await expect(get(server.url)).rejects.toThrow(
      `${server.url}: unable to verify the first certificate: add its CA to the system's CAs on this node`,
    );
    writeFileSync(ca.systemFile, `-----BEGIN CERTIFICATE-----\ndamaged\n-----END CERTIFICATE-----\n${ca.pem}`);
    expect(await get(server.url)).toBe('hello');
    await expect(get(server.url.replace('a.test', 'b.test'))).rejects.toThrow('does not match');
    await expect(get(server.url.replace('a.test', '127.0.0.1'))).rejects.toThrow('does not match');
  });
});

describe('a proxy', () => {
  test('tunnels HTTPS and relays HTTP, and its password stays with it', async () => {
    const [ca, proxy] = [testCa(), await startProxy('me:p@ss')];
    ca.install();
    const [secure, plain] = [
      await serve('a.test', () => [200, 's'], ca.issue('a.test')),
      await serve('b.test', () => [200, 'p']),
    ];
    const address = `me:p%40ss@127.0.0.1:${proxy.port}`;
    const get = client({ SSL_CERT_FILE: ca.systemFile, https_proxy: address, HTTP_PROXY: `http://${address}/` });
    expect([await get(secure.url), await get(`${plain.url}/x?y`)]).toEqual(['s', 'p']);
    expect(proxy.seen).toEqual([`CONNECT ${secure.host}`, `GET ${plain.url}/x?y`]);
    expect(secure.seen[0]?.headers).toEqual({ host: secure.host, connection: 'keep-alive', 'user-agent': 'tscluster' });
    await expect(get(secure.url.replace('a.test', 'c.test'))).rejects.toThrow('does not match');
  });

  test('may itself be reached over TLS', async () => {
    const ca = testCa();
    ca.install();
    const proxy = await startProxy(undefined, ca.issue('proxy.test'));
    const server = await serve('a.test', () => [200, 'hello'], ca.issue('a.test'));
    const get = client({ SSL_CERT_FILE: ca.systemFile, HTTPS_PROXY: `https://proxy.test:${proxy.port}` });
    expect(await get(server.url)).toBe('hello');
    expect(proxy.seen).toHaveLength(1);
  });

  test.each(['http', 'https'])('that refuses %s or is away is named, without its password', async (scheme) => {
    const proxy = await startProxy('me:right');
    const failure = (port: number) =>
      client({ [`${scheme}_proxy`]: `http://me:wrong@127.0.0.1:${port}` })(`${scheme}://a.test:1`).catch(String);
    const start = `ClusterError: ${scheme}://a.test:1: proxy 127.0.0.1`;
    expect(await failure(proxy.port)).toBe(`${start}:${proxy.port}: answered 407 Proxy Authentication Required`);
    expect(await failure(2)).toBe(`${start}:2: connect ECONNREFUSED 127.0.0.1:2`);
  });

  test.each(['socks5://me:12secret@p', 'http://me:12#secret@p', 'http://me:12/secret@p', 'me:secret@p:port'])(
    'written as %s is refused, not passed over and not quoted',
    (HTTPS_PROXY) => {
      const find = () => proxyFor(new URL('https://a.test'), { HTTPS_PROXY });
      expect(find).toThrow("the daemon's HTTPS_PROXY must be http(s)://");
      expect(find).not.toThrow(/12|secret/);
    },
  );

  test.each([
    ['', 'localhost 127.1.2.3:5000 [::1]', 'a.test 10.0.0.1'],
    ['*', 'a.test 10.0.0.1', ''],
    ['Corp.test, other.test', 'corp.test r.corp.test:5000 other.test', 'mycorp.test'],
    ['.corp.test,*.lab.test,', 'r.corp.test r.lab.test', 'corp.test lab.test'],
    ['a.test:5000,b.test:443', 'a.test:5000 b.test', 'a.test b.test:5000'],
    ['10.0.0.0/8,fd00::/8', '10.1.2.3:5000 [fd00::1]', '11.0.0.1 a.test'],
    ['10.0.0.1,0.2,[fd00::1]:5000,fd00:0::2', '10.0.0.1 [fd00::1]:5000 [fd00::2]', '10.0.0.2 [fd00::1]'],
  ])('with NO_PROXY=%s is not used for %s, but for %s', (no_proxy, direct, proxied) => {
    const hosts = `${direct} ${proxied}`.trim().split(' ');
    const used = hosts.filter((host) => proxyFor(new URL(`https://${host}`), { HTTPS_PROXY: 'p:3128', no_proxy }));
    expect(used.join(' ')).toBe(proxied);
  });

  test('for HTTP is not used for HTTPS', () => {
    expect(proxyFor(new URL('https://a.test'), { HTTP_PROXY: 'p:3128' })).toBeUndefined();
  });
});
