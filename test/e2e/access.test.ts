/**
 * The API from another machine, as a user with Docker's client and ours meets it. This process is
 * that machine.
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { runCommand } from '../../src/cli/testing/fake-daemon.ts';
import { findProgram } from '../../src/worker/system/programs.ts';
import { running } from './cluster.ts';
import { execute, type Host, Hosts, type Result, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
let manager: Host;
let home: string;

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tsa', network: '10.86.0', count: 2 });
  await serveLocalImages(hosts);
  manager = hosts.host(1);
  home = join(hosts.dir, 'laptop');
  await mkdir(home);
  await manager.start(['--api-addr', '0.0.0.0:2376']);
  await manager.ok(['init']);
});
afterAll(() => hosts?.down());

const env = () => ({ ...process.env, DOCKER_CONFIG: home });

function docker(context: string, ...args: string[]): Promise<Result> {
  return execute('docker', ['--context', context, ...args], { env: env() });
}

/** On the manager, and then on the other machine. */
async function give(name: string, ...flags: string[]): Promise<void> {
  const world = { env: { TSCLUSTER_HOST: `unix://${manager.socket}` }, cwd: home };
  const created = await runCommand(['access', 'create', ...flags, name], world);
  expect(created).toMatchObject({ code: 0, stderr: '' });
  const file = join(home, `${name}.tar`);
  expect((await stat(file)).mode & 0o777).toBe(0o600);
  expect(await execute('docker', ['context', 'import', name, file], { env: env() })).toMatchObject({ code: 0 });
}

const withDocker = test.skipIf(findProgram('docker') === undefined);

withDocker(
  "Docker's client and ours use an imported context; a read-only one changes nothing; a removed one ends at once",
  async () => {
    await give('laptop');
    await give('screen', '--read-only');
    const create = ['service', 'create', '--detach', '--replicas', '0', '--name', 'web', 'nginx'];
    const refused = await docker('screen', ...create);
    expect([refused.code, refused.stderr]).toEqual([1, expect.stringContaining('access "screen" is read-only')]);
    expect((await docker('screen', 'swarm', 'join-token', 'worker')).stdout).not.toContain('SWMTKN');
    expect(await docker('laptop', ...create)).toMatchObject({ code: 0 });
    for (const context of ['laptop', 'screen']) {
      expect((await docker(context, 'service', 'ls', '--format', '{{.Name}}')).stdout).toBe('web\n');
      const ours = await runCommand(['--context', context, 'service', 'ls', '--format', '{{.Name}}'], { env: env() });
      expect(ours).toEqual({ code: 0, stdout: 'web\n', stderr: '' });
    }

    const events = spawn('docker', ['--context', 'laptop', 'events'], { env: env() });
    const ended = once(events, 'exit');
    let [isOpen, updates] = [false, 0];
    events.stdout.once('data', () => (isOpen = true));
    await until('an event', async () => {
      await manager.ok(['service', 'update', '-d', '--label-add', `update=${++updates}`, 'web']);
      return isOpen || undefined;
    });
    expect(await manager.ok(['access', 'rm', 'laptop'])).toBe('laptop\n');
    expect((await ended)[0]).not.toBe(0);
    const locked = await docker('laptop', 'service', 'ls');
    expect([locked.code, locked.stderr]).toEqual([1, expect.stringContaining('the access was removed')]);
    expect((await docker('screen', 'service', 'ls')).code).toBe(0);
    expect(await manager.ok(['access', 'ls', '--format', '{{.Name}} {{.Rights}} {{.State}}'])).toBe(
      'screen read-only valid\n',
    );
  },
);

withDocker("a signal with read-only access does not end another client's attach", async () => {
  await give('owner');
  await give('guest', '--read-only');
  const ticks = ['busybox', 'sh', '-c', 'while sleep 0.1; do echo tick; done'];
  await manager.ok(['service', 'create', '-d', '--name', 'ticks', ...ticks]);
  await until('its task', async () => (await running(manager, 'ticks'))[0]);
  expect((await docker('guest', 'ps', '--no-trunc', '--format', '{{.Command}}')).stdout).toBe('"sh (hidden)"\n');
  const attach = spawn('docker', ['--context', 'owner', 'attach', '--no-stdin', 'ticks.1'], { env: env() });
  const ended = once(attach, 'exit');
  const next = () => Promise.race([once(attach.stdout, 'data').then(String), ended]);
  expect(await next()).toContain('tick');
  expect((await docker('guest', 'kill', '--signal', 'TERM', 'ticks.1')).stderr).toContain('is a task of service ticks');
  expect(await next()).toContain('tick');
  expect(await docker('owner', 'kill', '--signal', 'TERM', 'ticks.1')).toMatchObject({ code: 0 });
  await ended;
  await manager.ok(['service', 'rm', 'ticks']);
});

withDocker("Docker's client deploys, reads and removes only the stack of a limited access", async () => {
  await give('ci', '--stack', 'shop', '--allow', 'domain=shop.test');
  const file = join(home, 'compose.yaml');
  const deploy = async (more = {}) => {
    const app = { image: 'busybox', command: 'tail -f /run/secrets/key', init: true, secrets: ['key'], ...more };
    await writeFile(file, JSON.stringify({ services: { app }, secrets: { key: { file: 'key.txt' } } }));
    return docker('ci', 'stack', 'deploy', '-c', file, 'shop');
  };
  const ask = (line: string) => docker('ci', ...line.split(' '));
  await writeFile(join(home, 'key.txt'), 'a-key\n');
  await manager.ok(['service', 'create', '-d', '--replicas', '0', '--name', 'other', 'busybox']);
  expect(await deploy()).toMatchObject({ code: 0 });
  await until('its task', async () => (await running(manager, 'shop_app'))[0]);
  expect(await deploy()).toMatchObject({ code: 0 });
  expect((await deploy({ ports: ['81:80'] })).stderr).toContain('tscluster access update ci --allow-add port=81');
  expect((await ask('service ls --format {{.Name}}')).stdout).toBe('shop_app\n');
  for (const name of ['shop_app', 'shop_default', 'shop_key'])
    expect(await ask(`inspect ${name}`)).toMatchObject({ code: 0, stdout: expect.stringContaining(name) });
  expect((await ask('image inspect busybox')).stderr).toContain('No such image');
  expect((await ask('exec shop_app.1 cat /run/secrets/key')).stdout).toBe('a-key\n');
  expect((await ask('service logs --raw shop_app')).stdout).toBe('a-key\n');
  expect((await ask('stats --no-stream --format {{.PIDs}} shop_app.1')).stdout).toMatch(/^[1-9]\d*\n$/);
  await manager.ok(['service', 'update', '-d', '--route-add', 'shop.test/other:80,tls=off', 'other']);
  await manager.ok(['service', 'update', '-d', '--route-add', 'shop.test:80,tls=off', 'shop_app']);
  const requests = await until('its request is logged', async () => {
    for (const path of ['other/page', 'cart'])
      await manager.run('curl', ['-s', '--noproxy', '*', '-H', 'Host: shop.test', `http://${manager.address}/${path}`]);
    if (!(await manager.ok(['route', 'logs'])).includes('shop.test/other/page')) return undefined;
    const { stdout } = await runCommand(['--context', 'ci', 'route', 'logs'], { env: env() });
    return stdout || undefined;
  });
  expect(requests).toMatch(/^(.* shop.test\/cart .*\n)+$/);
  for (const line of ['inspect other', 'service rm other', 'swarm join-token worker'])
    expect((await ask(line)).code).toBe(1);
  expect(await ask('stack rm shop')).toMatchObject({ code: 0 });
});

withDocker('while the root rotates, contexts of both roots work; then the old one does not', async () => {
  const answers = async (...contexts: string[]) =>
    Promise.all(contexts.map(async (context) => (await docker(context, 'node', 'ls', '-q')).code));
  const worker = hosts.host(2);
  await worker.start();
  const token = (await manager.ok(['join-token', 'worker', '-q'])).trim();
  await worker.ok(['join', '--token', token, `${manager.address}:2377`]);
  await give('old');
  await worker.stop(); // keeps the rotation open
  await manager.ok(['ca', '--rotate', '--detach']);
  await give('new');
  expect(await answers('old', 'new')).toEqual([0, 0]);
  await worker.start();
  await until('the old root is gone', async () => {
    const states = await manager.ok(['access', 'ls', '--format', '{{.Name}} {{.State}}']);
    return states.includes('old rotated') || undefined;
  });
  expect(await answers('old', 'new')).toEqual([1, 0]);
  const ours = await runCommand(['--context', 'old', 'node', 'ls'], { env: env() });
  expect(ours).toMatchObject({ code: 1, stderr: expect.stringContaining('as after "tscluster ca --rotate"') });
});
