import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { ApiRelay } from './api-relay.ts';

/** Answers when the client has closed its side, as a command that reads its input does. */
async function daemon(path: string): Promise<void> {
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    let input = '';
    socket.on('data', (chunk) => (input += String(chunk))).on('end', () => socket.end(`${path} ${input}`));
    socket.on('error', () => {});
  });
  onTestFinished(() => void server.close());
  await once(server.listen(path), 'listening');
}

test('the relay serves a link to a socket that is not there yet, and follows a daemon to another path', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'relay-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const [folder, first, second] = [join(dir, 'api'), join(dir, 'first.sock'), join(dir, 'second.sock')];
  symlinkSync('first.sock', join(dir, 'docker.sock'));
  const relay = new ApiRelay(folder, first);
  expect(await relay.openFor('a', second)).toBeUndefined();
  const socket = (await relay.openFor('a', join(dir, 'docker.sock'))) ?? expect.fail();
  expect(await relay.openFor('b', first)).toBe(socket);
  expect(await relay.openFor('b', '/run/tscluster/tscluster.sock')).toBe(socket);
  await Promise.all([daemon(first), daemon(second)]);
  expect(await text(connect(socket).end('hi'))).toBe(`${first} hi`);

  const next = new ApiRelay(folder, second);
  await next.adopt();
  await next.release('a');
  expect(await text(connect(socket).end('hi'))).toBe(`${second} hi`);
  await next.release('b');
  expect(existsSync(folder)).toBe(false);
});
