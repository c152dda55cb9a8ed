/** One host alone: what its daemon gets over, and updates that have no other host to go to. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { linkName } from '../../src/worker/network/host/names.ts';
import { beCalm, containers, formCluster, page, running } from './cluster.ts';
import { type Host, Hosts, tscluster, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
let host: Host;

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tsr', network: '10.98.0', count: 1 });
  host = hosts.host(1);
  await serveLocalImages(hosts);
  await formCluster(hosts, 1);
  await host.ok(beCalm);
});
afterAll(() => hosts?.down());

afterEach(async () => {
  if (!host.alive) await host.start();
  const left = (await host.cli(['service', 'ls', '-q'])).stdout.split('\n').filter(Boolean);
  if (left.length > 0) await host.cli(['service', 'rm', ...left]);
  await noContainers();
});

/**
 * The next test's service may have the same name and port: what still shuts down would answer for
 * it.
 */
const noContainers = () =>
  until('containers gone', async () => ((await containers(hosts, host)).size === 0 ? true : undefined));

/** A program that listens on a port of the host. */
async function listener(port: number): Promise<ChildProcess> {
  const script = `require('net').createServer().listen(${port}, () => console.log('listens'))`;
  const child = spawn('nsenter', [`--net=/run/netns/${host.namespace}`, process.execPath, '-e', script], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  await once(child.stdout, 'data');
  return child;
}

describe('a daemon that cannot start', () => {
  test('ends and says why, and starts once the port is free', async () => {
    await host.stop();
    const other = await listener(2377);
    await expect(host.start()).rejects.toThrow(/ended with 1: [^]*2377/);
    other.kill();
    await once(other, 'exit');
    await host.start();
    await until('it leads again', async () => ((await host.cli(['node', 'ls'])).code === 0 ? true : undefined));
  });

  test('because another one has its data directory leaves that one alone', async () => {
    await host.ok(['service', 'create', '-d', '--name', 'web', '--publish', '8080:80', 'nginx']);
    await until('page', () => page(host.address, 8080));
    const flags = [...host.daemonFlags, '--socket', join(host.dir, 'second.sock')];
    const second = await host.run(tscluster, ['daemon', ...flags]);
    expect([second.code, second.stderr]).toEqual([1, expect.stringMatching(/another daemon uses .*in use by process/)]);
    expect(await page(host.address, 8080)).toBeDefined();
    expect(await running(host, 'web')).toHaveLength(1);
  });
});

test('a member starts although the port of a saved --api-addr is taken, and listens once it is free', async () => {
  const settings = join(host.dir, 'data/daemon.env');
  await host.stop();
  const other = await listener(2376);
  writeFileSync(settings, 'TSCLUSTER_API_ADDR=0.0.0.0:2376\n');
  await host.start().finally(() => rmSync(settings));
  expect(host.logTail()).toMatch(/Cannot listen on 0.0.0.0:2376.*tries again/);
  other.kill();
  const listeners = () => host.run('ss', ['-Hltnp', 'sport = 2376']);
  await until('the port', async () => (await listeners()).stdout.includes(`pid=${host.pid},`) || undefined);
});

test('a daemon that is signalled to stop while it starts ends cleanly, at every moment', async () => {
  const began = performance.now();
  await host.stop();
  await host.start();
  const startMs = performance.now() - began;
  await host.stop();
  const command = [`--net=/run/netns/${host.namespace}`, process.execPath, tscluster, 'daemon', ...host.daemonFlags];
  for (let part = 1; part <= 6; part++) {
    const daemon = spawn('nsenter', command, { stdio: ['ignore', 'ignore', 'pipe'] });
    onTestFinished(() => void daemon.kill('SIGKILL'));
    let log = '';
    daemon.stderr.on('data', (chunk) => (log += chunk));
    await sleep((startMs * part) / 6);
    daemon.kill('SIGTERM');
    const end = await until('the daemon ends', async () => daemon.exitCode ?? daemon.signalCode ?? undefined);
    // The signal itself ends a daemon that has started nothing yet.
    expect(end, log).toBeOneOf(log === '' ? [0, 'SIGTERM'] : [0]);
    expect(log).not.toContain('some part does not stop');
  }
});

test('a default update of a service with a host-mode port replaces its task in place, in every mode', async () => {
  const publish = ['--publish', 'mode=host,target=80,published=8451', '--update-monitor', '500ms'];
  for (const mode of ['replicated', 'global']) {
    await host.ok(['service', 'create', '-d', '--name', mode, '--mode', mode, ...publish, 'nginx']);
    await until('page', () => page(host.address, 8451));
    const [before] = await running(host, mode);
    await host.ok(['service', 'update', '-q', '--env-add', 'A=1', mode]);
    const [after, ...more] = await running(host, mode);
    expect([after?.id === before?.id, more]).toEqual([false, []]);
    await until('page of the new task', () => page(host.address, 8451));
    await host.ok(['service', 'rm', mode]);
    await noContainers();
  }
});

test('published ports come back at once when another program flushes the firewall', async () => {
  await host.ok(['service', 'create', '-d', '--name', 'web', '--publish', '8080:80', 'nginx']);
  await until('page', () => page(host.address, 8080));
  const noticed = () => host.logTail(500).split('firewall rules may have been removed').length;
  const before = noticed();
  expect((await host.run('nft', ['flush', 'ruleset'])).code).toBe(0);
  await until('it is noticed', async () => (noticed() > before ? true : undefined));
  await until('page again', () => page(host.address, 8080));
});

test('a container whose network was taken away while it runs gets it back', async () => {
  await host.ok(['service', 'create', '-d', '--name', 'web', '--publish', '8080:80', 'nginx']);
  await until('page', () => page(host.address, 8080));
  const [task] = await running(host, 'web');
  const id = task?.id ?? '';
  await host.stop();
  for (const args of [`netns delete ${host.containerdNamespace}-${id}`, `link delete ${linkName(id)}`])
    expect(await host.run('ip', args.split(' '))).toMatchObject({ code: 0 });
  await host.start();
  await until('page again', () => page(host.address, 8080));
  expect((await running(host, 'web')).map(({ id }) => id)).toEqual([id]);
});
