/** Against the real API behind TLS, under a name that only the proxy may be able to reach. */
import dns from 'node:dns';
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { runContainer } from '../api/testing/container.ts';
import { World } from '../api/testing/remote.ts';
import { runCommand } from '../cli/testing/fake-daemon.ts';
import { createAuthority } from '../pki/root.ts';
import { startProxy } from '../worker/outbound/testing/servers.ts';
import { CertificateError } from './errors.ts';
import { createClient } from './index.ts';

const name = 'manager.test';
let world: World;
let tls;
/** What becomes of a direct attempt. No test asks a resolver. */
let direct: 'works' | 'fails' | 'hangs';

beforeEach(async () => {
  world = await World.make();
  world.names = () => [name];
  const { caPem, certPem, keyPem } = await world.give('laptop', false);
  tls = { ca: caPem, cert: certPem, key: keyPem };
  direct = 'fails';
  vi.spyOn(dns, 'lookup').mockImplementation((host, options, done = options) => {
    if (host === name && direct === 'hangs') return;
    if (host === name && direct === 'fails') process.nextTick(done, new Error('no such name'));
    else process.nextTick(done, null, options.all ? [{ address: '127.0.0.1', family: 4 }] : '127.0.0.1', 4);
  });
  for (const variable of ['https_proxy', 'NO_PROXY', 'no_proxy']) vi.stubEnv(variable, '');
});
afterEach(async () => {
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
  await world.close();
});

function connectWith(proxy: string, more = {}) {
  vi.stubEnv('HTTPS_PROXY', proxy);
  const client = createClient({ host: `tcp://${name}:${world.port}`, tls, ...more });
  onTestFinished(() => client.close());
  return client;
}

test.each(['fails', 'hangs'] as const)('the proxy serves if the direct attempt %s', async (outcome) => {
  direct = outcome;
  const proxy = await startProxy('me:p@ss');
  const client = connectWith(proxy.url.replace('//', '//me:p%40ss@'));
  await client.ping();
  expect(await client.services.list()).toEqual([]);
  expect(proxy.seen).toEqual([`CONNECT ${name}:${world.port}`]);
});

test('close ends an attempt that hangs, and the client still works afterwards', async () => {
  direct = 'hangs';
  const client = connectWith((await startProxy('me:pass')).url);
  const asked = client.ping();
  await vi.waitUntil(() => vi.mocked(dns.lookup).mock.calls.some(([host]) => host === name), { timeout: 100_000 });
  client.close();
  await expect(asked).rejects.toThrow('directly: This operation was aborted');
  direct = 'works';
  expect(await client.services.list()).toEqual([]);
});

test('the direct attempt serves if the proxy would refuse', async () => {
  direct = 'works';
  expect(await connectWith((await startProxy('me:pass')).url).services.list()).toEqual([]);
});

test.each(['socks5://127.0.0.1:1', 'http://me:a/b@[', ' '])('the variable %j is passed over', async (value) => {
  direct = 'works';
  expect(await connectWith(value).services.list()).toEqual([]);
});

test('neither a plain connection nor a host in NO_PROXY uses the proxy', async () => {
  const proxy = await startProxy();
  await expect(connectWith(proxy.url, { tls: undefined }).ping()).rejects.toThrow('Cannot connect');
  vi.stubEnv('NO_PROXY', 'other.test,.test');
  await expect(connectWith(proxy.url).ping()).rejects.toThrow('Cannot connect');
  expect(proxy.seen).toEqual([]);
});

test('an error names both attempts, and not the password', async () => {
  const { url, port } = await startProxy('me:right');
  const error = await connectWith(url.replace('//', '//me:hunter2@'))
    .ping()
    .catch((thrown) => thrown);
  expect(error.message).toContain(`(directly: no such name; through the proxy 127.0.0.1:${port}: answered 407`);
  expect([error.sent, error.message.includes('hunter2')]).toEqual([false, false]);
});

test("the daemon's certificate is checked through the proxy too", async () => {
  const client = connectWith((await startProxy()).url, { tls: { ...tls, ca: createAuthority(Date.now()).certPem } });
  await expect(client.ping()).rejects.toBeInstanceOf(CertificateError);
  world.names = () => ['other.test'];
  await expect(connectWith((await startProxy()).url).ping()).rejects.toThrow('does not match');
});

test('a list of managers works through the proxy', async () => {
  const host = `tcp://${name}:443,tcp://${name}:${world.port}`; // the proxy refuses the first
  expect(await connectWith((await startProxy()).url, { host }).services.list()).toEqual([]);
});

test('exec gets its output through a proxy that closes a tunnel when one side ends', async () => {
  await runContainer(world.api);
  const proxy = createHttpServer().on('connect', (_request, near) => {
    const far = connect(world.port, '127.0.0.1', () => near.write('HTTP/1.1 200 OK\r\n\r\n'));
    near.pipe(far).pipe(near);
    for (const event of ['end', 'error', 'close']) near.on(event, () => far.destroy() && near.destroy());
    far.on('error', () => near.destroy());
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void proxy.close());
  const url = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const stdin = 'a line\n'.repeat(100_000);
  const options = { env: { TSCLUSTER_HOST: 'unix:///unused' }, stdin, createClient: async () => connectWith(url) };
  const { code, stdout, stderr } = await runCommand(['exec', '-i', 'web', 'cat'], options);
  expect([code, stderr, stdout === stdin]).toEqual([0, '', true]);
});
