/** What containers notice when their daemon restarts, and when their host shuts down. */
import { chownSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { buildImage, busyboxFiles, programFiles, pushImage } from '../fixtures/images.ts';
import { beCalm, containers, formCluster, nodeTable, taskTable } from './cluster.ts';
import { execute, type Host, Hosts, tscluster, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
let manager: Host;
let worker: Host;

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tslc', network: '10.141.0', count: 2 });
  [manager, worker] = [hosts.host(1), hosts.host(2)];
  await serveLocalImages(hosts);
  await formCluster(hosts, 1);
  await manager.ok(beCalm);
});
afterAll(() => hosts?.down());

/** The script of a service that stops by SIGINT, and uses a name and its volume while it does. */
const script = `trap 'echo INT $(wget -qO- http://web/ | wc -l) | tee -a /data/log; exit 0' INT
  echo started | tee -a /data/log; while sleep 0.2; do :; done`;

async function create(name: string, host: Host, flags: readonly string[]): Promise<void> {
  const place = ['--constraint', `node.hostname==${host.name}`, '--mount', `source=${name},target=/data`];
  const how = ['--network', 'shop', '--stop-signal', 'SIGINT', '--stop-grace-period', '2m', ...flags];
  await manager.ok(['service', 'create', '-d', '--name', name, ...place, ...how, 'busybox', 'sh', '-c', script]);
  await untilLog(name, /^started\n$/);
}

async function untilLog(service: string, pattern: RegExp): Promise<void> {
  await until(`the log of ${service}`, async () => {
    expect(await manager.ok(['service', 'logs', '--raw', service])).toMatch(pattern);
    return true;
  });
}

async function halt(host: Host): Promise<void> {
  const command = [tscluster, 'daemon', '--halt', ...host.daemonFlags];
  const { code, stderr } = await host.run(process.execPath, command);
  expect(code, stderr).toBe(0);
  expect(await containers(hosts, host)).toEqual(new Map());
}

test('a shutdown stops each container by its own signal, with or without a daemon, and ends no task', async () => {
  await manager.ok(['network', 'create', 'shop']);
  const onManager = ['--constraint', 'node.role==manager', '--network', 'shop'];
  await manager.ok(['service', 'create', '--name', 'web', ...onManager, 'nginx']);
  await create('db', worker, ['--restart-condition', 'none']);
  await create('job', worker, ['--mode', 'replicated-job']);
  const tasks = async () => (await Promise.all(['web', 'db', 'job'].map((name) => taskTable(manager, name)))).flat();
  const untilRunning = (ids: readonly string[]) =>
    until('the same tasks run', async () => {
      const state = expect.stringMatching(/^Running/);
      expect(await tasks()).toMatchObject(ids.map((id) => ({ id, state, error: '' })));
      return true;
    });
  const ids = (await tasks()).map(({ id }) => id);
  await untilRunning(ids);

  await halt(worker);
  expect(await nodeTable(manager)).toContainEqual(expect.objectContaining({ status: 'Disconnected' }));
  await until('0/1', async () => /db\s+replicated\s+0\/1/.test(await manager.ok(['service', 'ls'])) || undefined);
  await worker.stop();
  await worker.start(['--boot-id', 'second']);
  await untilRunning(ids);
  for (const name of ['db', 'job']) await untilLog(name, /^started\nINT [1-9]\d*\nstarted\n$/);

  await worker.stop();
  await halt(worker);
  await halt(manager);
  await manager.stop();
  await Promise.all([manager.start(), worker.start(['--boot-id', 'second'])]); // no boot follows
  await untilRunning(ids);
  await untilLog('db', /^(started\nINT [1-9]\d*\n){2}started\n$/);
  expect(await manager.ok(['exec', 'db.1', 'cat', '/data/log'])).toMatch(/^(started\nINT \d+\n){2}started\n$/);
});

test('a container that mounts the API socket reaches every later daemon, also after a boot', async () => {
  const files = { ...busyboxFiles(), ...programFiles('/usr/bin/curl') };
  await pushImage(hosts.mirrors[0] ?? '', 'library/curl:latest', buildImage({ files, config: {} }));
  const mount = ['--mount', `type=bind,source=${worker.socket},target=/var/run/docker.sock,readonly`];
  const place = ['--constraint', 'node.role==worker', '--stop-signal', 'SIGKILL'];
  await manager.ok(['service', 'create', '--name', 'proxy', ...place, ...mount, 'curl', 'sleep', '1000']);
  const [{ id } = expect.fail()] = await taskTable(manager, 'proxy');
  /** Enters the container by itself, because `exec` needs the daemon. */
  const ping = async (user = '0') => {
    const enter = ['--mount', `--target=${(await containers(hosts, worker)).get(id)}`, '-S', user, '-G', user];
    const curl = ['/usr/bin/curl', '-s', '--unix-socket', '/var/run/docker.sock', 'http://localhost/_ping'];
    return execute('nsenter', [...enter, ...curl]);
  };
  const pid = (await containers(hosts, worker)).get(id);
  expect(await ping()).toMatchObject({ stdout: 'OK' });

  for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
    await worker.stop(signal);
    // curl's codes for a closed connection; 7 if it is closed before curl first looks at it. Only a
    // relay that lived on can answer the next ping, because the mount holds on to its socket.
    expect([7, 52, 55, 56]).toContain((await ping()).code);
    await worker.start(['--boot-id', 'second']);
    expect(await ping()).toMatchObject({ stdout: 'OK' });
  }
  expect((await containers(hosts, worker)).get(id)).toBe(pid);

  expect(await ping('1000')).toMatchObject({ code: 7 });
  chownSync(worker.socket, 0, 1000);
  await until('the group of the socket may use it', async () => (await ping('1000')).stdout || undefined);

  await worker.losePower();
  await worker.start(['--boot-id', 'third']);
  await until('the same task runs again', async () => (await ping()).stdout || undefined);

  await manager.ok(['service', 'rm', 'proxy']);
  const relay = ['-f', join(worker.dir, 'data/worker/api/sock')];
  await until('the relay ends', async () => (await execute('pgrep', relay)).code === 1 || undefined);
});
