/** Runs the configurations of docs/floating-address.md before three managers. */
import { type ChildProcess, spawn } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { findProgram } from '../../../src/worker/system/programs.ts';
import { beCalm, formCluster, page } from '../cluster.ts';
import { blocksIn } from '../guide.ts';
import { type Host, Hosts, until } from '../hosts.ts';
import { serveLocalImages, serveWhoami } from '../images.ts';
import { forgetHolder, listHolders, startKeepalived } from '../keepalived.ts';
import { askRoute } from '../route-load.ts';

const options = { prefix: 'fla', network: '10.202.57', count: 4 };
const floating = `${options.network}.100`;
const site = 'web.test';
const [trust, balancer] = blocksIn('docs/floating-address.md', "A provider's load balancer").map(({ text }) => text);

let hosts: Hosts;
let managers: readonly Host[];
const children: ChildProcess[] = [];

/** The page's text with the addresses of the test hosts. */
function localized(text: string): string {
  return text.replaceAll(/192\.0\.2\.(\d+)/g, (_, last) => hosts.host(last === '200' ? 4 : Number(last)).address);
}

function write({ dir }: Host, name: string, text: string, mode = 0o644): string {
  mkdirSync(dir, { recursive: true });
  writeFileSync(join(dir, name), text, { mode });
  return join(dir, name);
}

function launch({ namespace }: Host, ...command: string[]): void {
  const env = { PATH: process.env['PATH'] };
  children.push(spawn('nsenter', [`--net=/run/netns/${namespace}`, ...command], { stdio: 'ignore', env }));
}

function float(host: Host): void {
  const script = write(host, 'take-address', `#!/bin/sh\necho ${host.name} >>${hosts.dir}/calls\n`, 0o755);
  children.push(startKeepalived(host, managers, floating, script));
}

/** The nodes that have asked the provider for the address. */
const calls = () => readFileSync(join(hosts.dir, 'calls'), 'utf8').trim().split('\n');

async function expectServedBy({ name }: Host): Promise<void> {
  await expect.poll(() => listHolders(managers, floating)).toEqual([name]);
  await forgetHolder(hosts, floating);
  await expect.poll(() => askRoute(floating, site)).toMatch(/^200/);
  await expect.poll(() => page(floating, 8080)).toBeDefined();
}

describe.skipIf(findProgram('keepalived') === undefined)('three proxies', () => {
  beforeAll(async () => {
    hosts = await Hosts.up(options);
    managers = hosts.hosts.slice(0, 3);
    await serveLocalImages(hosts);
    await serveWhoami(hosts);
    await formCluster(hosts, 3, 3);
    const [first] = managers;
    await first.ok(beCalm);
    await first.ok(localized(trust).trim().split(' ').slice(1));
    await first.ok(
      `service create --name web --mode global -p 8080:80 --route ${site}:80,tls=internal whoami`.split(' '),
    );
    for (const { address } of managers)
      await until('the route answers', async () => (await askRoute(address, site)).startsWith('200') || undefined);
  });
  afterAll(() => {
    for (const child of children) child.kill();
    return hosts?.down();
  });

  test("a balancer passes on the client's address, and the log merges all proxies", async () => {
    const front = hosts.host(4);
    launch(front, 'haproxy', '-f', write(front, 'balancer.cfg', localized(balancer)));
    const proxiesInLog = async () => {
      await managers[0].run('curl', [
        '-sk',
        '--noproxy',
        '*',
        '--connect-to',
        `::${front.address}:`,
        `https://${site}`,
      ]);
      const log = await managers[1].ok(['route', 'logs']);
      return managers.filter(({ name }) => log.includes(`${name} ${managers[0].address} GET ${site}/ 200`));
    };
    await expect.poll(async () => (await proxiesInLog()).length).toBe(3);
  });

  test('the address leaves a node whose proxy hangs, and stays away when that is replaced', async () => {
    const [first, second] = managers;
    float(first);
    await expectServedBy(first);
    float(second);
    const { stdout } = await first.run('ss', ['-Hltnp', 'sport = :443']);
    process.kill(Number(/pid=(\d+)/.exec(stdout)[1]), 'SIGSTOP');
    await expectServedBy(second);
    await expect.poll(() => askRoute(first.address, site)).toMatch(/^200/);
    await second.stop();
    await second.start();
    await expectServedBy(second);
    expect(calls()).toEqual([first.name, second.name]);
  });

  test('it outlives its holder, and then the quorum', async () => {
    const [first, second, third] = managers;
    await second.powerOff();
    await expectServedBy(first);
    await first.ok('service update -d --route-add late.test:80,tls=internal web'.split(' '));
    await expect.poll(() => askRoute(first.address, 'late.test')).toMatch(/^200/);
    await third.powerOff();
    await expectServedBy(first);
    for (const address of [floating, hosts.host(4).address]) {
      const statuses = () => Promise.all(managers.map(async () => (await askRoute(address, site)).slice(0, 3)));
      await expect.poll(statuses).toEqual(['200', '200', '200']);
    }
    expect(calls()).toEqual([first.name, second.name, first.name]);
  });

  test('a manager that boots without a quorum serves its routes', async () => {
    const [first] = managers;
    await first.powerOff();
    await first.powerOn();
    for (const host of [site, 'late.test']) await expect.poll(() => askRoute(first.address, host)).toMatch(/^200/);
    await expect
      .poll(() => fetch(`http://${first.address}/.tscluster/up`).then((answer) => answer.text()))
      .toBe('up\n');
  });
});
