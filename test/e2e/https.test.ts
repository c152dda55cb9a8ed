/** From a stack file to an HTTPS address, with HAProxy, Pebble and Chromium. */

import { createHash } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer, get } from 'node:http';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { createClient } from '../../src/client/index.ts';
import { realClock } from '../../src/lib/real.ts';
import { isFault, type Problem } from '../../src/model/problem.ts';
import { createInternalRoot, issueSite } from '../../src/pki/site.ts';
import { allProblems } from '../../src/presentation/health.ts';
import { watchCluster } from '../../src/presentation/watch.ts';
import { pushImage } from '../fixtures/images.ts';
import { buildTraefikImage } from '../fixtures/traefik.ts';
import { startPebble } from '../support/pebble.ts';
import { isAll } from '../support/tier.ts';
import { traefikProgram } from '../support/traefik.ts';
import { hasBrowser, launchBrowser, newPage } from './browser.ts';
import { beCalm, formCluster } from './cluster.ts';
import { execute, type Host, Hosts, projectDir, tscluster } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
let manager: Host;
let pebble: Awaited<ReturnType<typeof startPebble>>;

function file(name: string, text: string): string {
  writeFileSync(join(hosts.dir, name), text);
  return join(hosts.dir, name);
}

function start(host: Host): Promise<void> {
  return host.startEngine('env', [
    ...[`SSL_CERT_FILE=${pebble.caFile}`, `TEST_DNS=${pebble.dns}`, 'NO_PROXY=*', 'no_proxy=*'],
    `NODE_OPTIONS=--import=${join(projectDir, 'test/e2e/own-dns.mjs')}`,
    ...[process.execPath, tscluster, 'daemon', ...host.daemonFlags, '--metrics-addr', host.address],
  ]);
}

function deploy(more = '', ...flags: string[]) {
  const routes = `["shop.test:80", { host: www.shop.test, redirect: shop.test }, ${more}]`;
  return manager.cli([
    'stack',
    'deploy',
    '--detach=false',
    ...flags,
    '-c',
    file('shop.yml', `services: { web: { image: nginx, x-routes: ${routes} } }`),
    'shop',
  ]);
}

/** The head of the answer, or curl's error. */
async function ask(url: string, rootPem = pebble.rootPem, ...flags: string[]): Promise<string> {
  const target = ['--noproxy', '*', '--connect-to', `::${manager.address}:`, '--cacert', file('root.pem', rootPem)];
  const { stdout, stderr } = await execute('curl', ['-sSI', '-m', '5', ...target, ...flags, url]);
  return stdout + stderr;
}

const serves = (...args: Parameters<typeof ask>) => expect.poll(() => ask(...args)).toMatch(/^HTTP\S+ 200/);

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'cta', network: '10.202.60', count: 3 });
  manager = hosts.host(1);
  pebble = await startPebble(hosts.dir, hosts.outside);
  await serveLocalImages(hosts);
  await Promise.all([manager, hosts.host(2)].map(start));
  await formCluster(hosts, 2, 2);
  await manager.ok(['secret', 'create', 'eab', '-'], pebble.externalAccount);
  await manager.ok([...beCalm, '--acme-directory', pebble.directory, '--acme-eab', 'eab']);
  // The follower answers the challenges of the leader's orders.
  for (const name of ['shop.test', 'www.shop.test']) await pebble.point(name, hosts.host(2).address);
});
afterAll(async () => {
  await pebble?.stop();
  await hosts?.down();
});

test("a deploy names the CA's terms once, waits for the certificates and prints the URL", async () => {
  const { code, stdout, stderr } = await deploy();
  expect([code, stderr]).toEqual([0, expect.not.stringMatching(/warning/i)]);
  expect(stdout).toMatch(/accepts that CA's terms: data:.*\nshop_web: https:\/\/shop.test\n/);
  await serves('https://shop.test');
  expect((await deploy()).stdout).not.toContain('terms');
  expect(await manager.ok(['route', 'ls'])).toMatch(
    /https:\/\/shop.test +shop_web +open +:80 +1\/1 +2xx=1.* Pebble .*, until 20/,
  );
  const metrics = await (await fetch(`http://${manager.address}:9323/metrics`)).text();
  expect(metrics).toMatch(/^tscluster_route_certificate_expiry_seconds\{host="shop.test"\} \d{6}/m);
});

test.skipIf(!hasBrowser())(
  'Chromium follows the redirects to the page, and forgets one that is taken back',
  async () => {
    // Chromium takes no root by a flag, so it gets the keys that Node.js has verified.
    const pinOf = async (servername: string) => {
      const socket = connect({ host: manager.address, port: 443, servername, ca: pebble.rootPem });
      await once(socket, 'secureConnect');
      const key = socket.getPeerX509Certificate().publicKey.export({ type: 'spki', format: 'der' });
      socket.destroy();
      return createHash('sha256').update(key).digest('base64');
    };
    const browser = await launchBrowser([
      '--no-proxy-server',
      `--host-resolver-rules=MAP *.test ${manager.address}, MAP * ~NOTFOUND`,
      `--ignore-certificate-errors-spki-list=${await pinOf('shop.test')},${await pinOf('www.shop.test')}`,
    ]);
    try {
      const page = await newPage(browser);
      const answer = await page.goto('http://www.shop.test/?a=1');
      expect([page.url(), answer.status(), (await answer.securityDetails()).issuer]).toEqual([
        'https://shop.test/?a=1',
        200,
        expect.stringContaining('Pebble'),
      ]);
      await manager.ok(['service', 'update', '-d', '--route-add', 'www.shop.test:80', 'shop_web']);
      await serves('https://www.shop.test');
      await page.goto('http://www.shop.test/?a=1');
      expect(page.url()).toBe('https://www.shop.test/?a=1');
      await manager.ok(['service', 'rollback', '-d', 'shop_web']);
    } finally {
      await browser.close();
    }
  },
);

test('a name that points elsewhere is explained everywhere, and works once it is corrected', async ({
  onTestFinished,
}) => {
  const other = createServer((_request, response) => response.writeHead(404, { server: 'parked' }).end()).listen(
    80,
    hosts.outside,
  );
  const client = createClient({ socketPath: manager.socket });
  const watching = new AbortController();
  onTestFinished(() => void [watching.abort(), other.close(), client.close()]);
  let shown: readonly Problem[] = [];
  void (async () => {
    for await (const state of watchCluster(client, realClock, watching.signal)) shown = allProblems(state);
  })();
  await pebble.point('late.test', hosts.outside);
  const reason = `late.test points to ${hosts.outside}, where "parked" answers with status 404`;
  await manager.ok(['service', 'update', '-d', '--route-add', 'late.test:80', 'shop_web']);
  await expect.poll(() => shown.map(({ text }) => text).join()).toContain(reason);
  expect(await deploy('"late.test:80"', '--timeout', '5s')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining(reason),
  });
  expect((await manager.cli(['route', 'ls'])).stderr).toContain(reason);
  expect((await manager.cli(['doctor'])).stdout).toContain(`[routes] no certificate for late.test: ${reason}`);
  expect(await manager.ok(['events', '--since', '1h', '--until', '0s'])).toContain('late.test points to');
  expect(pebble.orders()).toBe(2);
  await pebble.point('late.test', manager.address);
  await serves('https://late.test');
  await expect.poll(() => shown.filter(isFault).map(({ code }) => code)).toEqual(['two-managers']);
});

test('a moved site stays on its old host, with its rules, until the new one has a certificate', async () => {
  const routes = ['host=late.test,redirect=moved.test', 'moved.test:80', 'moved.test/admin:80,allow=192.0.2.1'];
  await manager.ok(['service', 'update', '-d', ...routes.flatMap((route) => ['--route-add', route]), 'shop_web']);
  expect(await deploy(routes.map((route) => `"${route}"`).join(), '--timeout', '5s')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('Error: https://late.test does not redirect yet'),
  });
  await expect.poll(() => ask('https://late.test/admin')).toMatch(/^HTTP\S+ 403/);
  expect(await ask('https://late.test')).toMatch(/^HTTP\S+ 200/);
  expect(await manager.ok(['route', 'ls'])).toContain('moved.test (waits)');
  await pebble.point('moved.test', manager.address);
  await expect.poll(() => ask('https://late.test/a')).toMatch(/^HTTP\S+ 308.*location: https:..moved.test.a\r/is);
  await serves('https://moved.test');
});

test('internal and own certificates are served, and follow their secrets', async () => {
  const give = async (verb: string, password: string) => {
    const root = createInternalRoot(Date.now());
    const { chainPem, keyPem } = issueSite(root, '*.own.test', Date.now());
    await manager.ok(['secret', verb, 'pem', '-'], chainPem + keyPem);
    await manager.ok(['secret', verb, 'staff', '-'], `ann:${password}\n`);
    return root.chainPem;
  };
  const first = await give('create', 'one');
  const routes = ['--route-add', 'in.test:80,tls=internal', '--route-add', '*.own.test:80,certificate=pem,auth=staff'];
  expect((await manager.cli(['service', 'update', ...routes, 'shop_web'])).stderr).toContain(
    'https://in.test (trust the root',
  );
  const internal = await manager.ok(['route', 'ca']);
  expect(internal).not.toContain('KEY');
  await serves('https://in.test', internal);
  await serves('https://a.own.test', first, '-u', 'ann:one');
  expect((await manager.cli(['route', 'ls'])).stderr).toMatch(
    /secret pem lacks the certificate of .*tscluster-internal/,
  );
  const second = await give('update', 'two');
  await serves('https://a.own.test', second, '-u', 'ann:two');
  expect(await ask('https://a.own.test', second, '-u', 'ann:one')).toMatch(/^HTTP\S+ 401/);
});

test('a bad route is refused with its value and line, and every site serves on', async () => {
  const year = 365 * 86_400_000;
  const root = createInternalRoot(Date.now() - year);
  const [good, old] = [0, year].map((age) => issueSite(root, 'new.test', Date.now() - age));
  await manager.ok(['secret', 'create', 'odd', '-'], good.chainPem + root.keyPem);
  await manager.ok(['secret', 'create', 'old', '-'], old.chainPem + old.keyPem);
  const secrets = 'secrets: { pem: { external: true }, odd: { external: true }, old: { external: true } }';
  for (const [route, reason, more = '', line = 5] of [
    ['shop.test:81', 'route shop.test is already in use by service shop_web'],
    ['shop.test/x:80,tls=off', 'shop.test of service shop_web has "tls: auto"'],
    ['new.test:80', 'route new.test of service bad_web needs the ports 80 and 443', 'ports: ["443:443"]', 6],
    ['a;b.test:80', '"a;b.test" is not a host name'],
    ['new.test/..:80', '"/.." is not a path'],
    ['new.test:0', '"0" is not a number'],
    ['new.test:80', 'route new.test: a job cannot have routes', 'deploy: { mode: replicated-job }'],
    ['new.test:80', 'route new.test cannot lead to network "host"', 'network_mode: host'],
    ['new.test:80,certificate=odd', 'secret odd: its key does not belong'],
    ['new.test:80,certificate=pem', 'secret pem: its certificate is not for new.test'],
    ['new.test:80,certificate=old', 'secret old: its certificate expired'],
  ]) {
    const text = `services:\n  web:\n    image: nginx\n    x-routes:\n      - "${route}"\n    ${more}\n${secrets}`;
    const { code, stderr } = await manager.cli(['stack', 'deploy', '-d', '-c', file('bad.yml', text), 'bad']);
    expect([code, stderr, stderr]).toEqual([
      1,
      expect.stringContaining(`bad.yml:${line}: `),
      expect.stringContaining(reason),
    ]);
  }
  const front = await manager.cli(['service', 'create', '-d', '--name', 'front', '-p', '80:80', 'nginx']);
  expect(front.stderr).toContain('of service shop_web needs the ports 80 and 443, and service front publishes tcp/80');
  expect((await manager.cli(['secret', 'rm', 'pem'])).stderr).toContain('in use by route *.own.test');
  expect(await manager.ok(['service', 'ls', '--format', '{{.Name}}'])).toBe('shop_web\n');
  expect(await ask('https://shop.test')).toMatch(/^HTTP\S+ 200/);
});

test('an order is finished, once, when its leader is killed while the CA validates', async ({ onTestFinished }) => {
  const managers = [manager, hosts.host(2)];
  const ca = new EventEmitter();
  const killed = once(ca, 'validates').then(() => Promise.all(managers.map((host) => host.stop('SIGKILL'))));
  // The CA gets its answer from a proxy whose daemon is dead.
  const relay = createServer(({ url: path, headers }, response) => {
    const pass = () => get({ host: manager.address, path, headers }, (answer) => answer.pipe(response));
    if (path.includes('tscluster-checks')) pass();
    else {
      ca.emit('validates');
      void killed.then(pass);
    }
  }).listen(80, hosts.outside);
  onTestFinished(() => void relay.close());
  const [orders, issued] = [pebble.orders(), pebble.issued()];
  await pebble.point('cut.test', hosts.outside);
  await manager.ok(['service', 'update', '-d', '--route-add', 'cut.test:80', 'shop_web']);
  await killed;
  await Promise.all(managers.map(start));
  await serves('https://cut.test');
  expect([pebble.orders(), pebble.issued()]).toEqual([orders + 1, issued + 1]);
});

test('neither a removed stack nor a restore costs an order, and no disk has a readable key', async () => {
  const orders = pebble.orders();
  await manager.ok(['stack', 'rm', '--detach=false', 'shop']);
  const backup = join(hosts.dir, 'cluster.backup');
  const token = await manager.ok(['join-token', '-q', 'manager']);
  await manager.ok(['backup', backup]);
  const found = await execute('grep', ['-rl', '-D', 'skip', 'PRIVATE KEY', backup, manager.dir]);
  expect(found.stdout).toMatch(/^\S+\/identity.json\n$/);
  await Promise.all([manager, hosts.host(2)].map((host) => host.losePower()));
  manager = hosts.host(3);
  await start(manager);
  await manager.ok(['restore', backup], token);
  for (const name of ['n1', 'n2']) await manager.ok(['node', 'update', '--availability', 'drain', name]);
  expect((await deploy()).stdout).toContain('shop_web: https://shop.test\n');
  await serves('https://shop.test');
  expect(pebble.orders()).toBe(orders);
});

const traefik = traefikProgram();

if (isAll)
  test.skipIf(traefik === undefined)(
    'stacks/traefik.yml is refused beside routes, and serves without them',
    async () => {
      await pushImage(hosts.mirrors[0], 'library/traefik:v3.7', buildTraefikImage(traefik));
      const text = readFileSync(join(projectDir, 'stacks/traefik.yml'), 'utf8').replace(
        '/run/tscluster/tscluster.sock',
        manager.socket,
      );
      const command = ['stack', 'deploy', '-d', '-c', file('traefik.yml', text), 'front'];
      expect((await manager.cli(command)).stderr).toContain('services.traefik.ports: tcp/80 cannot be published');
      await manager.ok(['stack', 'rm', 'shop']);
      await manager.ok(command);
      await expect.poll(() => ask('http://web.localhost')).toMatch(/^HTTP\S+ 200.*Set-Cookie: task=/s);
    },
  );
