/** Requests that are refused while their client still sends them, and clients that leave. */
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { request } from 'node:http';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { setImmediate } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { createClient } from '../client/index.ts';
import { ByteStream, channels } from '../lib/byte-stream.ts';
import { realClock } from '../lib/real.ts';
import { tarHeader } from '../lib/tar.ts';
import { memoryDuplex } from '../lib/testing/memory-duplex.ts';
import { runContainer } from './testing/container.ts';
import { World } from './testing/remote.ts';
import { dropLimit } from './unread.ts';

const mebibyte = Buffer.alloc(2 ** 20, 'x');
let world: World;
let folder: string;
let socketPath: string;

beforeEach(async () => {
  world = await World.make();
  folder = await mkdtemp(join(tmpdir(), 'unread-'));
  socketPath = join(folder, 'api.sock');
  await world.api.app.listen({ path: socketPath });
});

afterEach(async () => {
  await world.close();
  await rm(folder, { recursive: true });
});

const formatHead = (route: string, bytes: number) =>
  `${route} HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Type: a/b\r\nContent-Length: ${bytes}\r\n\r\n`;

/** Sends a whole request before it reads, as Python's client does. */
async function sendThenRead(socket: Socket, route: string, mebibytes: number): Promise<string> {
  const whole = Buffer.concat([Buffer.from(formatHead(route, mebibytes << 20)), ...Array(mebibytes).fill(mebibyte)]);
  await new Promise((resolve, reject) =>
    socket.on('error', reject).end(whole, (error) => (error ? reject : resolve)(error)),
  );
  return text(socket);
}

test.each([
  ['POST /configs/create', '413 .*the limit is 2 MiB'],
  ['POST /tscluster/plan/check', '413 .*the limit is 12 MiB'],
  ['PUT /containers/none/archive?path=/a', '404 .*none'],
  ['PUT /tscluster/volumes/data/archive?node=none', '404 .*none'],
  ['PUT /v2/app/nothing', '404 .*UNSUPPORTED'],
])('a client that reads only after its last byte gets the refusal of %s', async (route, refusal) => {
  expect(await sendThenRead(connect({ path: socketPath, allowHalfOpen: true }), route, 16)).toMatch(
    new RegExp(refusal, 's'),
  );
});

test('so does one whose URL is too long', async () => {
  const answer = await sendThenRead(connect(socketPath), `POST /configs/create?a=${'x'.repeat(5 << 20)}`, 5);
  expect(answer).toMatch(/^HTTP\/1.1 431 .*the limit is 4 MiB/s);
});

test('so does one over TLS, with each kind of access and with none', async () => {
  const identities = [
    ['413', await world.give('full', false)],
    ['413', await world.give('limited', false, { Stacks: ['shop'] })],
    ['403', await world.give('reader', true)],
    ['401', world.node('worker')],
  ] as const;
  for (const [status, { caPem: ca, certPem: cert, keyPem: key }] of identities) {
    const socket = connectTls({ host: '127.0.0.1', port: world.port, ca, cert, key });
    expect(await sendThenRead(socket, 'POST /configs/create', 16)).toContain(`HTTP/1.1 ${status} `);
  }
});

test('our client gets the refusal of a plan', async () => {
  const client = createClient({ host: `unix://${socketPath}` });
  const secrets = [{ Name: 'large', Labels: {}, Data: 'x'.repeat(13 << 20) }];
  await expect(client.checkPlan({ secrets })).rejects.toThrow('the limit is 12 MiB');
  client.close();
});

test('the refusal does not wait for the body, and a client that stalls is disconnected', async () => {
  const socket = connect(socketPath);
  socket.write(formatHead('POST /configs/create', 3 << 20));
  expect(String(await once(socket, 'data'))).toContain('the limit is 2 MiB');
  await Promise.all([once(socket, 'close'), world.api.node.clock.advance(dropLimit.ms)]);
});

test('a body without an end is cut off', async () => {
  let bytes = 0;
  function* send() {
    yield formatHead('POST /configs/create', 2 ** 40);
    for (; ; bytes += mebibyte.length) yield mebibyte;
  }
  await expect(pipeline(Readable.from(send()), connect(socketPath))).rejects.toThrow();
  expect(bytes / dropLimit.bytes).toBeCloseTo(1, 0);
});

test.each([
  ['HEAD /containers/web/archive?path=/a', 'before'],
  ['GET /containers/web/archive?path=/a', 'before'],
  ['PUT /containers/web/archive?path=/a', 'before'],
  ['GET /containers/web/archive?path=/a', 'during'],
  ['GET /tscluster/volumes/data/archive?node=n2', 'during'],
  ['GET /v2/app/blobs/sha256:1', 'before'],
])('a client that leaves %s %s its answer is no failure in the log', async (route, when) => {
  const { api } = world;
  await runContainer(api);
  await api.node.addNode('n2');
  const complaints = [vi.spyOn(api.log, 'error'), vi.spyOn(api.log, 'warn')];
  const [asked, left] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  api.app.server.once('connection', (socket) => socket.once('close', left.resolve));
  api.node.images = {
    blobSize: async () => 1,
    async *readBlob() {
      asked.resolve();
      await left.promise;
      yield Buffer.from('x');
    },
  };
  api.node.openStream = async () => {
    const { left: far, right: near } = memoryDuplex(realClock);
    const stream = new ByteStream(far);
    stream.onMessage(async () => {
      asked.resolve();
      if (when === 'before') return;
      stream.send({ kind: 'pathStat', stat: { mode: 0o40755, size: 0, changedAt: 0, linkTarget: '' } });
      const zeros = { uid: 0, gid: 0, size: 0, modifiedAt: 0, major: 0, minor: 0 };
      await stream.write(channels.output, tarHeader({ name: 'a/', type: 'folder', target: '', mode: 0o755, ...zeros }));
    });
    return new ByteStream(near);
  };
  const [method, path] = route.split(' ');
  const sent = request({ socketPath, method, path, agent: false }).on('error', () => {});
  sent.end();
  if (when === 'before') await asked.promise;
  else expect((await once(sent, 'response'))[0].statusCode).toBe(200);
  sent.destroy();
  await left.promise;
  for (let turn = 0; turn < 10; turn++) await setImmediate();
  expect(complaints.flatMap(({ mock }) => mock.calls)).toEqual([]);
});
