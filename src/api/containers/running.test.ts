/** What a container does now: asked of its node, which has it in memory. */
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { request } from 'node:http';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { ByteStream, type Frame } from '../../lib/byte-stream.ts';
import { ClusterError } from '../../lib/errors.ts';
import { realClock } from '../../lib/real.ts';
import { memoryDuplex } from '../../lib/testing/memory-duplex.ts';
import type { FromNode, NodeStream, ToNode } from '../../model/messages/node-stream.ts';
import { TaskState } from '../../model/task-state.ts';
import { listen } from '../index.ts';
import { runContainer, taskId } from '../testing/container.ts';
import { TestApi } from '../testing/fake-node.ts';
import { processTable } from './processes.ts';

let api: TestApi;
beforeEach(async () => {
  api = await TestApi.make();
  await runContainer(api);
});
afterEach(() => api.app.close());

async function endTask(exitCode: number): Promise<void> {
  await api.node.store.transact((tx) => {
    const task = tx.get('task', taskId) ?? expect.fail();
    const container = { containerId: 'x', pid: 7, exitCode };
    tx.update('task', { ...task, status: { ...task.status, state: TaskState.complete, container } });
  });
}

describe('top', () => {
  test('lists the processes, and refuses what ps could do besides', async () => {
    expect((await api.get('/containers/web/top')).body).toEqual({
      Titles: ['UID', 'PID', 'PPID', 'C', 'STIME', 'TTY', 'TIME', 'CMD'],
      Processes: [['root', '100', '1', '0', expect.any(String), '?', '00:00:00', 'nginx:1']],
    });
    expect((await api.get('/containers/web/top?ps_args=aux')).body['Titles']).toContain('%CPU');
    expect((await api.get('/containers/web/top?ps_args=-o+pid')).status).toBe(501);
    expect((await api.get('/containers/web/top?ps_args=constructor')).status).toBe(501);
    await endTask(0);
    expect((await api.get('/containers/web/top')).status).toBe(409);
  });

  test('shows times as ps does', () => {
    const now = Date.parse('2026-03-04T12:00:00Z');
    const process = {
      pid: 5,
      parentPid: 4,
      uid: 33,
      residentBytes: 2048,
      virtualBytes: 4096,
      state: 'S',
      command: 'a b',
    };
    const old = { ...process, startedAt: now - 48 * 3600_000, cpuMs: 3_723_000 };
    expect(processTable([old], '-ef', now).Processes).toEqual([['33', '5', '4', '2', '03-02', '?', '01:02:03', 'a b']]);
    const young = { ...process, startedAt: now - 60_000, cpuMs: 30_000 };
    expect(processTable([young], '-aux', now).Processes).toEqual([
      ['33', '5', '50.0', '4', '2', '?', 'S', '11:59', '00:00:30', 'a b'],
    ]);
  });
});

describe('stats', () => {
  test('come with the sample before, at once without it, and as zeros of a container that has ended', async () => {
    const { openStream } = api.node;
    let opened = 0;
    api.node.openStream = (nodeId) => {
      opened += 1;
      return openStream(nodeId);
    };
    const name = `/web.1.${taskId}`;
    const all = await Promise.all([1, 2, 3].map(() => api.get('/containers/web/stats?stream=0')));
    for (const { raw } of all)
      expect(JSON.parse(raw.toString())).toMatchObject({
        name,
        cpu_stats: { online_cpus: 4 },
        precpu_stats: { online_cpus: 4 },
      });
    const one = JSON.parse((await api.get('/containers/web/stats?stream=0&one-shot=1')).raw.toString());
    expect([one.preread, one.memory_stats.limit]).toEqual(['0001-01-01T00:00:00Z', 8 * 1024 ** 3]);
    expect(opened).toBeLessThan(3);
    await endTask(0);
    expect((await api.get('/containers/web/stats')).body).toMatchObject({ name, read: '0001-01-01T00:00:00Z' });
  });

  test('of all containers take one question to each node, and name a node that is silent', async () => {
    const { serviceId, nodeId, status } = api.node.store.view.get('task', taskId);
    for (const letter of 'bcd') await api.node.addTask(letter.repeat(25), serviceId, { status });
    await api.node.addTask('e'.repeat(25), serviceId, { status, nodeId: 'away' });
    const { openStream } = api.node;
    const asked: string[] = [];
    api.node.openStream = async (id) => {
      asked.push(id);
      if (id === 'away') throw new ClusterError('deadline', 'node away does not answer');
      return openStream(id);
    };
    const name = `/web.1.${taskId}`;
    expect((await api.get('/tscluster/containers/stats')).body).toMatchObject({
      Stats: [{ name, cpu_stats: { online_cpus: 4 } }],
      Errors: ['node away does not answer'],
    });
    expect(asked.toSorted()).toEqual([nodeId, 'away'].toSorted());
    await endTask(0);
    expect((await api.get('/tscluster/containers/stats')).body['Stats']).toEqual([]);
    expect((await api.get('/tscluster/containers/stats?all=1')).body['Stats']).toMatchObject([
      { name, memory_stats: {} },
    ]);
  });
});

describe('attach and other streams', () => {
  let folder: string;
  let socketPath: string;
  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'attach-'));
    socketPath = join(folder, 'api.sock');
    await listen(api.app, socketPath);
  });
  afterEach(() => rm(folder, { recursive: true }));

  const post = (path: string, headers = {}) => request({ socketPath, method: 'POST', path, headers }).end();
  const attach = async () => {
    const path = '/containers/web/attach?stderr=1&stdout=1&stream=1';
    const asked = post(path, { connection: 'Upgrade', upgrade: 'tcp' });
    const [, socket, head] = (await once(asked, 'upgrade')) as [unknown, Socket, Buffer];
    socket.unshift(head);
    return socket;
  };
  const wait = async () => {
    const [answer] = await once(post('/containers/web/wait?condition=next-exit'), 'response');
    return Buffer.concat(await answer.toArray()).toString();
  };

  test('shows what is written from now on, and ends with the code of the task', async () => {
    const time = '2026-01-01T00:00:00.000000000Z';
    api.node.logLines = [{ taskId, stream: 'stderr', time, text: 'err\n' }];
    const waiting = wait();
    const socket = await attach();
    expect(Buffer.concat(await socket.toArray()).toString()).toContain('err\n');
    expect(api.node.logQueries).toMatchObject([{ follow: true, tail: 0 }]);
    await endTask(4);
    expect(await waiting).toBe('{"StatusCode":4}\n');
  });

  test.each(['stats', 'archive?path=/a'])(
    '%s closes its stream to a slow node when the client has left',
    async (path) => {
      const stream = await api.node.openStream('');
      stream.send = () => {}; // the node never answers
      const opened = Promise.withResolvers<NodeStream>();
      api.app.server.once('connection', (socket) =>
        socket.on('close', () => setImmediate(() => opened.resolve(stream))),
      );
      const asked = request({ socketPath, path: `/containers/web/${path}` })
        .on('error', () => {})
        .end();
      api.node.openStream = () => {
        asked.destroy();
        return opened.promise;
      };
      await expect(once(stream.ended, 'abort')).resolves.toBeDefined();
    },
  );

  test('a forwarded connection ends when its node stops', async () => {
    const { left, right } = memoryDuplex<Frame<FromNode>, Frame<ToNode>>(realClock);
    const node = new ByteStream(left);
    api.node.openStream = async () => new ByteStream(right);
    node.onMessage(() => node.send({ kind: 'connected' }));
    const asked = post('/tscluster/containers/web/forward?port=80', { connection: 'Upgrade', upgrade: 'tcp' });
    const [, socket] = (await once(asked, 'upgrade')) as [unknown, Socket];
    node.close(new Error('the node stops'));
    expect(await socket.toArray()).toEqual([]);
  });

  test('is left by a signal of the keyboard: the task goes on', async () => {
    api.node.followsForEver = true;
    expect(await api.post('/containers/web/kill?signal=INT')).toMatchObject({ status: 409 });
    const socket = await attach();
    const waiting = wait();
    while (api.node.commitListeners === 0) await new Promise((resolve) => setImmediate(resolve));
    expect(await api.post('/containers/web/kill?signal=KILL')).toMatchObject({ status: 409 });
    expect((await api.post('/containers/web/kill?signal=INT')).status).toBe(204);
    expect(await waiting).toBe('{"StatusCode":130}\n');
    await socket.toArray();
  });
});

test('the log of a container is that of its task', async () => {
  const time = '2026-01-01T00:00:00.000000000Z';
  api.node.logLines = [{ taskId, stream: 'stdout', time, text: 'out\n' }];
  expect((await api.get('/containers/web.1/logs?stdout=1&timestamps=1')).raw.subarray(8).toString()).toBe(
    `${time} out\n`,
  );
});

test('a port where nothing listens, and none at all', async () => {
  const { status, body } = await api.post('/tscluster/containers/web/forward?port=80');
  expect([status, body['message']]).toEqual([400, 'nothing accepts connections on port 80 of the container']);
  expect((await api.post('/tscluster/containers/web/forward?port=http')).status).toBe(400);
});

test.each([
  ['GET', 'logs?stdout=1'],
  ['GET', 'logs?stdout=1&follow=1'],
  ['POST', 'attach?stdout=1&stream=1'],
] as const)('%s %s names a node that does not answer', async (method, path) => {
  api.node.openStream = new TestApi().node.openStream;
  const reply = await api.app.inject({ method, url: `/containers/web/${path}` });
  expect([reply.statusCode, reply.json().message]).toEqual([504, 'node host-1 does not answer']);
});

test('logs need no free stream', async () => {
  api.node.openStream = () => Promise.reject(new ClusterError('exhausted', 'too many streams'));
  expect((await api.get('/containers/web/logs?stdout=1')).status).toBe(200);
});
