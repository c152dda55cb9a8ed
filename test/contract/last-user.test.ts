/** What a node removes with its last user, while the next one arrives. Needs root. */
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { realClock } from '../../src/lib/real.ts';
import { flatten } from '../../src/lib/testing/flatten.ts';
import { ApiRelay } from '../../src/worker/containerd/api-relay.ts';
import type { ContainerdExecutor } from '../../src/worker/containerd/executor.ts';
import { listMountsIn, mountTable } from '../../src/worker/storage/mount-table.ts';
import { Plugins } from '../../src/worker/storage/plugins.ts';
import { TaskFiles } from '../../src/worker/storage/task-files.ts';
import { type VolumeRequest, Volumes } from '../../src/worker/storage/volumes.ts';
import { must, until } from '../e2e/hosts.ts';
import { buildImage, busyboxFiles, pushImage } from '../fixtures/images.ts';
import { lacks } from '../support/ability.ts';
import { type ContainerdHost, makeTask, startContainerdHost } from './containerd-host.ts';
import { Lab } from './network-lab.ts';
import { startRclone } from './rclone.ts';

const never = new AbortController().signal;
const nothing = { secret: () => undefined, config: () => undefined };
let host: ContainerdHost;
let executor: ContainerdExecutor;
const path = (name: string) => join(host.directory, name);

beforeAll(async () => {
  host = await startContainerdHost();
  executor = host.executor();
  mkdirSync(path('far/sub'), { recursive: true });
  writeFileSync(path('far/sub/file'), 'far away');
});
afterAll(() => host.close());

interface Shared<T> {
  arrive(user: string): Promise<T>;
  leave(user: string): Promise<unknown>;
  check(got: T, user: string): unknown;
}

/** Finer than a timer. */
async function passFileCalls(count: number): Promise<void> {
  for (let at = 0; at < count; at++) await stat('/');
}

/** Each user leaves while the next arrives. The head start moves from the new one to the old. */
async function handOver<T>(rounds: number, wait: (steps: number) => Promise<void>, shared: Shared<T>): Promise<T> {
  let got = await shared.arrive('u0');
  for (let round = 1; round <= rounds; round++) {
    const lead = round - rounds / 2;
    [got] = await Promise.all([
      wait(Math.max(0, lead)).then(() => shared.arrive(`u${round}`)),
      wait(Math.max(0, -lead)).then(() => shared.leave(`u${round - 1}`)),
    ]);
    await shared.check(got, `u${round}`);
  }
  await shared.leave(`u${rounds}`);
  return got;
}

test('the next task gets its secrets', async () => {
  const files = new TaskFiles(path('secrets'));
  for (let sweep = 0; sweep < 5; sweep++) {
    const [last] = await handOver(30, passFileCalls, {
      arrive: (user) => files.write(user, [{ kind: 'secret', name: 'key', file: undefined, data: btoa(user) }]),
      leave: (user) => files.remove(user),
      check: ([{ source }], user) => expect(readFileSync(source, 'utf8')).toBe(user),
    });
    expect(existsSync(dirname(dirname(last.source)))).toBe(false);
  }
});

function shareVolume(volumes: Volumes, kind: Partial<VolumeRequest>): Shared<string> {
  const request = { name: 'data', slot: 'web.1', at: 0, isAnonymous: false, labels: {}, target: '/data', copy: false };
  return {
    arrive: (taskId) => volumes.use({ ...request, subpath: '', ...kind, taskId }, async () => {}),
    leave: (taskId) => volumes.removeOf(taskId),
    check: (root) => expect(readFileSync(join(root, kind.subpath ? 'file' : 'sub/file'), 'utf8')).toBe('far away'),
  };
}

test.each(['', 'sub'])('the next task gets a mounted volume (subpath "%s")', async (subpath) => {
  const volumes = new Volumes({ directory: path('mounted'), clock: realClock });
  const fileSystem = { type: 'none', device: path('far'), options: 'bind' };
  const shared = shareVolume(volumes, { fileSystem, subpath });
  const last = await handOver(20, (steps) => setTimeout(2 * steps), shared);
  expect(existsSync(dirname(dirname(last)))).toBe(false);
  // A task's end and its removal both release it.
  await shared.arrive('twice');
  await Promise.all([volumes.release('twice'), volumes.removeOf('twice')]);
  expect(existsSync(dirname(dirname(last)))).toBe(false);
});

describe.skipIf(lacks('rclone', 'fusermount'))('a volume of a plugin', () => {
  const announce = () => writeFileSync(path('far.spec'), `unix://${path('rclone/far.sock')}\n`);
  beforeAll(() => startRclone(path('rclone'), path('rclone/far.sock')));

  function open() {
    announce();
    const plugins = new Plugins(realClock, [host.directory]);
    const volumes = new Volumes({ directory: path('plugged'), clock: realClock, plugins });
    const shared = shareVolume(volumes, { plugin: { driver: 'far', options: { remote: path('far') } } });
    return { plugins, volumes, shared };
  }

  test('reaches the next task', async () => {
    await handOver(20, (steps) => setTimeout(3 * steps), open().shared);
    expect(listMountsIn(path('rclone'), await mountTable())).toEqual([]);
  });

  test('is unmounted once for a task that ended while the plugin was away, since some plugins only count', async () => {
    const { plugins, volumes, shared } = open();
    await shared.arrive('old');
    rmSync(path('far.spec'));
    await shared.leave('old');
    announce();
    const calls = vi.spyOn(plugins, 'call');
    const [root] = await Promise.all([shared.arrive('new'), volumes.pluginsChanged(), volumes.pluginsChanged()]);
    shared.check(root, 'new');
    await shared.leave('new');
    const unmounts = calls.mock.calls.filter(([, method]) => method === 'VolumeDriver.Unmount');
    expect(unmounts.map(([, , { ID }]) => ID)).toEqual(['old-0', 'new-0']);
  });
});

test('the next task reaches the API through the relay', async () => {
  const server = createServer((socket) => socket.on('error', () => {}).end('API'));
  onTestFinished(() => void server.close());
  await once(server.listen(path('api.sock')), 'listening');
  const relay = new ApiRelay(path('relay'), path('api.sock'));
  await handOver(6, (steps) => passFileCalls(4 * steps), {
    arrive: (user) => relay.openFor(user, path('api.sock')),
    leave: (user) => relay.release(user),
    check: async (socket) => expect(await text(connect(socket))).toBe('API'),
  });
  expect(existsSync(path('relay'))).toBe(false);
});

test('the next task reaches another node over its overlay network', async () => {
  const lab = new Lab('tsclu', 2);
  onTestFinished(() => lab.down());
  await lab.up();
  await lab.runWeb(lab.node(2));
  const [networkId] = lab.networks.keys();
  const node = lab.node(1);
  const rounds = 6;
  for (let at = 0; at <= rounds; at++)
    lab.declare(node, `u${at}`, 'client', [{ networkId, addresses: [`10.1.0.${100 + at}/24`] }]);
  await lab.tell();
  await handOver(rounds, (steps) => setTimeout(15 * steps ** 2), {
    arrive: (user) => node.attach(user, lab.container(user).attachments),
    leave: (user) => node.call('detach', user),
    check: async (_, user) => expect(await lab.get(user, '10.1.0.12', '--max-time', '60')).toMatch(/^w2 /),
  });
});

function push(name: string, release: string, Env: string[] = []) {
  const files = { ...busyboxFiles(), '/release': { file: release } };
  const config = { Cmd: ['sh', '-c', 'cat /release; echo; exec sleep 1000'], Env };
  return pushImage(`http://${host.registry}`, `library/${name}`, buildImage({ files, config }));
}

async function start(id: string, Image: string): Promise<void> {
  const controller = executor.controller({ ...makeTask({ Image }), id }, nothing);
  await controller.prepare(never);
  await controller.start(never);
}

function readFirstLine(id: string): Promise<string> {
  const query = { stdout: true, stderr: true, follow: false, tail: -1, since: 0, until: 0 };
  return until('a line', async () => {
    const lines: string[] = [];
    for await (const line of flatten(executor.logs(id, query, never))) lines.push(line.text.trim());
    return lines[0];
  });
}

test('the next task gets a cgroup, a log, a deadline, and the layer of an image that is being removed', async () => {
  const rounds = 6;
  for (let at = 0; at <= rounds; at++) await push(`app:u${at}`, 'shared', [`AT=${at}`]);
  await handOver(rounds, (steps) => setTimeout(40 * steps), {
    async arrive(user) {
      await start(user, `app:${user}`);
      await executor.watchdog.set(user, realClock.monotonic() + 3600_000);
    },
    leave: (user) => Promise.all([executor.discard(user), executor.images.remove(`docker.io/library/app:${user}`)]),
    async check(_, user) {
      expect(await readFirstLine(user)).toBe('shared');
      expect(await executor.processes(user)).not.toEqual([]);
      expect(executor.watchdog.get(user)).toBeDefined();
    },
  });
  expect(await executor.existing()).toEqual([]);
});

test('a task pulls again the image whose removal has begun', async () => {
  await push('again:1', 'again');
  await executor.pullImage('again:1', undefined, never);
  await Promise.all([executor.images.remove('docker.io/library/again:1'), start('again', 'again:1')]);
  expect(await readFirstLine('again')).toBe('again');
});

test.each(['new', 'known'])('a task tries again if another pull moves the tag off its %s image', async (id) => {
  const Image = `moving:${id}`;
  await push(Image, `${id} 1`);
  const task = { ...makeTask({ Image, Mounts: [{ Type: 'bind', Source: path('far'), Target: '/far' }] }), id };
  if (id === 'known') await executor.tryOut(task, nothing, never);
  // Mounts come between the pull and the container.
  vi.spyOn(executor.volumes, 'hasBindSource').mockImplementationOnce(async () => {
    await push(Image, `${id} 2`);
    await executor.pullImage(Image, undefined, never);
    // containerd collects before it confirms the synchronous deletion of a lease.
    const leases = ['--address', host.address, '--namespace', host.namespace, 'leases'];
    await must('ctr', [...leases, 'create', '--id', 'sweep']);
    await must('ctr', [...leases, 'delete', '--sync', 'sweep']);
    return true;
  });
  const controller = executor.controller(task, nothing);
  await expect(controller.prepare(never)).rejects.toMatchObject({ retryable: true });
  await controller.prepare(never);
  await controller.start(never);
  expect(await readFirstLine(id)).toBe(`${id} 2`);
});
