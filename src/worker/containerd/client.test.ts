/** The client against grpc-js's server, which is an independent implementation of gRPC. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Server, ServerCredentials, type ServerDuplexStream, status } from '@grpc/grpc-js';
import { expect, onTestFinished, test } from 'vitest';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { Containerd } from './client.ts';
import { VersionService } from './gen/containerd/version.ts';

type ServerCall = ServerDuplexStream<Buffer, Buffer>;

const same = (bytes: Buffer) => bytes;
const method = { path: '/test.Service/Method', requestSerialize: same, responseDeserialize: same };
const hello = Buffer.from('hello');
const echo = (call: ServerCall) => void call.on('data', (bytes) => call.write(bytes)).on('end', () => call.end());

function world() {
  const directory = mkdtempSync(join(tmpdir(), 'tscluster-client-'));
  const address = `unix://${join(directory, 'sock')}`;
  const clock = new VirtualClock();
  const client = new Containerd({ address, namespace: 'ours', clock });
  onTestFinished(() => {
    client.close();
    rmSync(directory, { recursive: true });
  });
  const serve = async (handle: (call: ServerCall) => void) => {
    const server = new Server({ 'grpc.max_receive_message_length': -1 });
    for (const path of [method.path, VersionService.version.path]) server.register(path, handle, same, same, 'bidi');
    onTestFinished(() => server.forceShutdown());
    await new Promise((resolve) => server.bindAsync(address, ServerCredentials.createInsecure(), resolve));
    return server;
  };
  return { client, clock, serve };
}

/** A server that never answers. */
function silence() {
  const [asked, cancelled] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const handle = (call: ServerCall) => {
    call.on('cancelled', () => cancelled.resolve());
    asked.resolve();
  };
  return { handle, asked: asked.promise, cancelled: cancelled.promise };
}

test('a call carries the namespace and the lease', async () => {
  const { client, serve } = world();
  await serve((call) => {
    const { 'containerd-namespace': namespace, 'containerd-lease': lease } = call.metadata.getMap();
    call.write(Buffer.from(`${namespace} ${lease}`));
    call.end();
  });
  expect(String(await client.call(method, hello, { lease: 'pull' }))).toBe('ours pull');
});

test('messages arrive whole and in order, however they are cut into frames', async () => {
  const { client, serve } = world();
  await serve(echo);
  const sizes = [0, 1, 16_378, 16_379, 16_380, 0, 0, 5_000_000, 3, 65_535, 0];
  const sent = sizes.map((size, at) => Buffer.alloc(size, at + 1));
  const call = client.exchange(method, {});
  for (const message of sent) call.send(message);
  call.end();
  for (const message of sent) expect((await call.next())?.equals(message)).toBe(true);
  expect(await call.next()).toBeUndefined();
});

test.each([
  ['at once', []],
  ['after messages', [hello, hello]],
])('a status that comes %s is an error of its kind, with its text', async (_, before) => {
  const { client, serve } = world();
  const details = 'no such "größe": 100%';
  await serve((call) => {
    for (const message of before) call.write(message);
    call.emit('error', { code: status.NOT_FOUND, details });
  });
  const received: Buffer[] = [];
  const read = async () => {
    for await (const message of client.stream(method, hello)) received.push(message);
  };
  await expect(read()).rejects.toMatchObject({ kind: 'not_found', message: details });
  expect(received).toEqual(before);
});

test('an answer above 16 MiB fails its call only', async () => {
  const { client, serve } = world();
  await serve(echo);
  await expect(client.call(method, Buffer.alloc(2 ** 24 + 1))).rejects.toMatchObject({ kind: 'exhausted' });
  expect(await client.call(method, hello)).toEqual(hello);
});

test('a call without an answer ends at its deadline, also on the server', async () => {
  const { client, clock, serve } = world();
  const { handle, asked, cancelled } = silence();
  await serve(handle);
  const failure = client.call(method, hello, { timeoutMs: 3_000 }).catch((error: unknown) => error);
  await asked;
  await clock.advance(3_000);
  expect(await failure).toMatchObject({ kind: 'deadline' });
  await cancelled;
});

test('an aborted call ends, also on the server', async () => {
  const { client, serve } = world();
  const { handle, asked, cancelled } = silence();
  await serve(handle);
  const stop = new AbortController();
  const answer = client.call(method, hello, { timeoutMs: 0, signal: stop.signal });
  await asked;
  stop.abort();
  await expect(answer).rejects.toMatchObject({ kind: 'cancelled' });
  await cancelled;
  await expect(client.call(method, hello, { signal: stop.signal })).rejects.toMatchObject({ kind: 'cancelled' });
});

test('calls fail with advice while containerd is away, and the first one after its return works', async () => {
  const { client, serve } = world();
  const advice = { kind: 'unavailable', message: expect.stringContaining('is it running?') };
  await expect(client.call(method, hello)).rejects.toMatchObject(advice);
  const { handle, asked } = silence();
  const server = await serve(handle);
  const answer = client.call(method, hello, { timeoutMs: 0 });
  await asked;
  server.forceShutdown();
  await expect(answer).rejects.toMatchObject({ kind: 'unavailable' });
  await serve(echo);
  expect(await client.call(method, hello)).toEqual(hello);
});

test('a thousand calls can wait at a time', async () => {
  const { client, serve } = world();
  const waiting: ServerCall[] = [];
  await serve((call) => {
    if (waiting.push(call) === 1_000) waiting.forEach(echo);
  });
  const requests = Array.from({ length: 1_000 }, (_, at) => `${at}`);
  const answers = await Promise.all(requests.map((text) => client.call(method, Buffer.from(text))));
  expect(answers.map(String)).toEqual(requests);
});

test('a containerd that is slow to answer is not said to be missing', async () => {
  const { client, clock, serve } = world();
  const { handle, asked } = silence();
  await serve(handle);
  const probed = client.probe().catch((error: unknown) => error);
  await asked;
  await clock.advance(60_000);
  expect(await probed).toMatchObject({
    kind: 'unavailable',
    message: expect.stringMatching(/runs, but gave no answer in 60 s. Its log may say why: journalctl -u containerd$/),
  });
});
