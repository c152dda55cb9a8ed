/** A wildcard's certificate from Pebble, which asks the proxies through a recursive resolver. */

import { Resolver } from 'node:dns/promises';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { debian13Path } from '../support/debian13.ts';
import { startPebble } from '../support/pebble.ts';
import { isAll } from '../support/tier.ts';
import { beCalm, formCluster, nodeTable } from './cluster.ts';
import { execute, type Host, Hosts, must, projectDir, tscluster } from './hosts.ts';
import { serveLocalImages } from './images.ts';
import { startRecursiveDns } from './recursive-dns.ts';

const record = '_acme-challenge.saas.test. NS acme.saas.test.';

let hosts: Hosts;
let managers: readonly Host[];
let pebble: Awaited<ReturnType<typeof startPebble>>;
let dns: Awaited<ReturnType<typeof startRecursiveDns>>;

/** Returns the status and the certificate's serial number, if a client that verifies it gets an answer. */
async function visit({ address }: Host): Promise<string> {
  const { stdout, stderr } = await execute('curl', [
    ...['-sS', '-m', '5', '--noproxy', '*', '--connect-to', `::${address}:`, '--cacert', join(hosts.dir, 'root.pem')],
    ...['-o', '/dev/null', '-w', '%{http_code} %{certs}', 'https://customer.saas.test'],
  ]);
  return stderr || `${stdout.slice(0, 3)} ${/Serial Number:(\S+)/.exec(stdout)?.[1]}`;
}

/** Lists the host's sockets on port 53. */
async function listListeners(host: Host): Promise<readonly string[]> {
  return (await host.run('ss', ['-Hltun', 'sport = :53'])).stdout.match(/\S+:53\b/g) ?? [];
}

function askDirectly({ address }: Host, name: string): Promise<unknown> {
  const resolver = new Resolver();
  resolver.setServers([address]);
  return resolver.resolveTxt(name).catch(({ code }) => code);
}

/** The third manager has Debian 13's programs, such as HAProxy, and the others have the machine's. */
const choosePath = ({ index }: Host) => `PATH=${index === 3 ? debian13Path() : process.env['PATH']}`;
const runNft = (host: Host, script: string) =>
  must('nsenter', [`--net=/run/netns/${host.namespace}`, 'env', choosePath(host), 'nft', '-f', '-'], `${script}\n`);
const runDoctor = async () => (await managers[0].cli(['doctor'])).stdout;

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'wld', network: '10.202.153', count: 4 });
  managers = hosts.hosts.slice(0, 3);
  const addresses = managers.map(({ address }) => `*.saas.test. A ${address}`);
  dns = await startRecursiveDns(hosts.host(4), 'saas.test', addresses);
  pebble = await startPebble(hosts.dir, hosts.outside, 80, { resolver: dns.address, lifeSeconds: 45 });
  writeFileSync(join(hosts.dir, 'root.pem'), pebble.rootPem);
  await serveLocalImages(hosts);
  const start = (host: Host) =>
    host.startEngine('env', [
      choosePath(host),
      ...[`SSL_CERT_FILE=${pebble.caFile}`, `TEST_DNS=${dns.address}`, 'NO_PROXY=*', 'no_proxy=*'],
      `NODE_OPTIONS=--import=${join(projectDir, 'test/e2e/own-dns.mjs')}`,
      ...[process.execPath, tscluster, 'daemon', ...host.daemonFlags],
    ]);
  await Promise.all(managers.map(start));
  await formCluster(hosts, 3, 3);
  await managers[0].ok(['secret', 'create', 'eab', '-'], pebble.externalAccount);
  await managers[0].ok([...beCalm, '--acme-directory', pebble.directory, '--acme-eab', 'eab']);
});
afterAll(async () => {
  await pebble?.stop();
  await hosts?.down();
});

test('the deploy, route ls and doctor name the missing record, and the proxies answer nothing else', async () => {
  const file = join(hosts.dir, 'saas.yml');
  writeFileSync(file, 'services: { web: { image: nginx, deploy: { mode: global }, x-routes: ["*.saas.test:80"] } }');
  expect(await managers[0].ok(['stack', 'deploy', '-d', '-c', file, 'saas'])).toContain(`"${record}"`);
  const reason = `add the DNS record "${record}"`;
  await expect.poll(async () => (await managers[0].cli(['route', 'ls'])).stderr, { interval: 500 }).toContain(reason);
  expect(await runDoctor()).toContain(reason);
  for (const host of managers) {
    await expect.poll(() => listListeners(host)).toEqual([`${host.address}:53`, `${host.address}:53`]);
    for (const name of ['saas.test', '_acme-challenge.saas.test'])
      expect(await askDirectly(host, name)).toBe('EREFUSED');
  }
  expect(pebble.orders()).toBe(0);
});

if (isAll) {
  test('a query from port 0, which cannot be answered, does not end the daemon', async () => {
    const [asker, [proxy]] = [hosts.host(4), managers];
    const rule = `ip daddr ${proxy.address} udp dport 53 udp sport set 0 counter`;
    await runNft(asker, `table ip zero { chain out { type filter hook output priority 0; ${rule}; }; }`);
    await asker.run('busybox', ['timeout', '1', 'busybox', 'nslookup', 'saas.test', proxy.address]);
    expect(await runNft(asker, 'list table ip zero')).toMatch(/counter packets [1-9]/);
    await runNft(asker, 'delete table ip zero');
    expect([await askDirectly(proxy, 'saas.test'), proxy.alive]).toEqual(['EREFUSED', true]);
  });

  test('doctor says that port 53 is closed, and how to open it', async () => {
    const closed = 'table inet wall { chain in { type filter hook input priority 0; udp dport 53 drop; }; }';
    for (const host of managers) await runNft(host, closed);
    await dns.add(record);
    const reason = 'no name server answers for _acme-challenge.saas.test: open udp/53';
    await expect.poll(async () => (await managers[0].cli(['route', 'ls'])).stderr, { interval: 500 }).toContain(reason);
    const report = await runDoctor();
    expect(report).toContain(reason);
    expect(report).toMatch(/blocks udp\/53, so the CA cannot ask this node .*udp dport 53 accept/s);
    for (const host of managers) await runNft(host, 'delete table inet wall');
    await dns.clearCache();
  });
}

test('with the record, every proxy serves the certificate, and closes port 53', async () => {
  await dns.add(record);
  for (const host of managers) await expect.poll(() => visit(host), { interval: 500 }).toMatch(/^200 [\da-f:]+$/i);
  for (const host of managers) await expect.poll(() => listListeners(host)).toEqual([]);
  expect(await managers[0].ok(['route', 'ls', '--format', '{{.DnsRecord}}'])).toBe(`${record}\n`);
});

test('the certificate is renewed while the former leader is off', async () => {
  const { hostname } = (await nodeTable(managers[0])).find(({ manager }) => manager === 'Leader');
  const others = managers.filter(({ name }) => name !== hostname);
  await managers.find(({ name }) => name === hostname).powerOff();
  const [validations, first] = [pebble.validations(), await visit(others[0])];
  await expect.poll(pebble.validations).toBeGreaterThan(validations);
  for (const host of others)
    await expect.poll(() => visit(host), { interval: 500 }).toSatisfy((now) => now.startsWith('200 ') && now !== first);
});
