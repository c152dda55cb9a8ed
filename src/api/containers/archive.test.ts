/** `cp` and `inspect` with nodes that cannot copy, or are silent or broken. */
import { setImmediate } from 'node:timers/promises';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { ByteStream, channels, type Frame } from '../../lib/byte-stream.ts';
import { ClusterError } from '../../lib/errors.ts';
import { realClock } from '../../lib/real.ts';
import { tarHeader } from '../../lib/tar.ts';
import { memoryDuplex } from '../../lib/testing/memory-duplex.ts';
import type { FromNode, ManagerStream, ToNode } from '../../model/messages/node-stream.ts';
import { runContainer } from '../testing/container.ts';
import { TestApi } from '../testing/fake-node.ts';

let api: TestApi;
beforeEach(async () => {
  api = await TestApi.make();
  await runContainer(api);
});
afterEach(() => api.app.close());

function node(answer: (request: ToNode, stream: ManagerStream) => unknown): void {
  api.node.openStream = async () => {
    const { left, right } = memoryDuplex<Frame<FromNode>, Frame<ToNode>>(realClock);
    const stream = new ByteStream(left);
    stream.onMessage((request) => answer(request, stream));
    return new ByteStream(right);
  };
}

const folder = (name: string) =>
  tarHeader({
    name,
    type: 'folder',
    target: '',
    mode: 0o755,
    uid: 0,
    gid: 0,
    size: 0,
    modifiedAt: 0,
    major: 0,
    minor: 0,
  });
const stat = { mode: 0o41777, size: 0, changedAt: 0, linkTarget: '' };

test("a node that cannot copy by itself uses the container's programs, and a slash means the folder there, too", async () => {
  const commands: string[] = [];
  node(async (request, stream) => {
    if (request.kind !== 'exec')
      return stream.close(new ClusterError('unimplemented', 'the runtime of this node copies no files'));
    commands.push(request.args.join(' '));
    await stream.write(channels.output, request.args[0] === 'tar' ? folder('link/./') : Buffer.from('41ed 0 0 link\n'));
    stream.send({ kind: 'exit', exitCode: 0 });
    stream.close();
  });
  expect((await api.app.inject('/containers/web/archive?path=/srv/link/')).rawPayload).toEqual(folder('link/./'));
  expect(commands.at(-1)).toBe('tar -C /srv -cf - -- link/.');
});

test('where neither the node nor the image can copy, the error says why', async () => {
  expect((await api.get('/containers/web/archive?path=/a')).body['message']).toMatch(
    /^cp needs stat and tar in this image, because the runtime of this node copies no files\. exec: "stat"/,
  );
});

test('an archive of a node is checked, too', async () => {
  node(async (_request, stream) => {
    stream.send({ kind: 'pathStat', stat });
    await stream.write(channels.output, folder('other/'));
  });
  expect((await api.get('/containers/web/archive?path=/a')).body['message']).toContain('"other/" is not in "a"');
});

test('an upload that the node has not confirmed has failed', async () => {
  node((_request, stream) => {
    stream.send({ kind: 'pathStat', stat });
    stream.close();
  });
  const headers = { 'content-type': 'application/x-tar' };
  const reply = await api.app.inject({
    method: 'PUT',
    url: '/containers/web/archive?path=/a',
    headers,
    payload: folder('b/'),
  });
  expect([reply.statusCode, reply.json().message]).toEqual([503, 'the connection to the node broke']);
});

test("the small pieces of Docker's upload reach the node in few messages, also if the client pauses", async () => {
  const received: Uint8Array[] = [];
  node(async (_request, stream) => {
    stream.send({ kind: 'pathStat', stat });
    for await (const { bytes } of stream.chunks()) {
      if (bytes.length === 0) break;
      received.push(bytes);
    }
    stream.send({ kind: 'exit', exitCode: 0 });
    stream.close();
  });
  const pieces = Array.from({ length: 300 }, (_, at) => folder(`${at}/`));
  async function* trickle() {
    yield pieces[0];
    const wait = () => api.node.clock.advance(20).then(() => received);
    await vi.waitFor(async () => expect(await wait()).toHaveLength(1), { timeout: 30_000 });
    for (const piece of pieces.slice(1)) yield await setImmediate(piece);
  }
  const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
  const upload = { method: 'PUT', headers: { 'content-type': 'application/x-tar' }, duplex: 'half' };
  const reply = await fetch(`${url}/containers/web/archive?path=/a`, { ...upload, body: trickle() });
  expect(reply.status).toBe(200);
  expect(Buffer.concat(received).equals(Buffer.concat(pieces))).toBe(true);
  expect(received.length).toBeLessThanOrEqual(6);
});

test('inspect does without a node that is silent, and closes its stream', async () => {
  const asked = Promise.withResolvers<ManagerStream>();
  node((_request, stream) => asked.resolve(stream));
  const reply = api.get('/containers/web/json');
  const { ended } = await asked.promise;
  await api.node.clock.advance(2_000);
  expect((await reply).body).toMatchObject({ State: { Running: true } });
  await expect.poll(() => ended.aborted, { timeout: 30_000 }).toBe(true);
});
