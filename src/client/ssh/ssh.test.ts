import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Client, createClient } from '../index.ts';

/** Stands in for ssh: the command runs here. `test/e2e/ssh.test.ts` has the real one. */
const fakeSsh = `echo "$$ $*" >>"$0.log"
while [ "$1" != -- ]; do shift; done
echo Welcome; exec sh -c "$3"`;

async function setUp(script: string, socket = 'api.sock') {
  const dir = mkdtempSync(join(tmpdir(), 'ssh-'));
  writeFileSync(join(dir, 'ssh'), `#!/bin/sh\n${script}`, { mode: 0o755 });
  vi.stubEnv('PATH', `${dir}:${process.env['PATH']}`);
  vi.stubEnv('TMPDIR', dir);
  const server = createServer((_, response) => response.end('{"Version":"1"}')).listen(join(dir, 'api.sock'));
  await once(server, 'listening');
  const client = createClient({ host: `ssh://me@[::1]:2222${dir}/${socket}` });
  onTestFinished(() => {
    client.close();
    server.close();
    vi.unstubAllEnvs();
    rmSync(dir, { recursive: true });
  });
  return { client, server, dir, logins: () => readFileSync(join(dir, 'ssh.log'), 'utf8').trim().split('\n') };
}

test('the clients of an address log in once, and the last one leaves nothing behind', async () => {
  const { client, dir, logins } = await setUp(fakeSsh);
  const other = new Client(client.address);
  await Promise.all([client.ping(), client.ping(), other.ping()]);
  other.close();
  expect(await client.version()).toEqual({ Version: '1' });
  expect(logins()).toEqual([expect.stringContaining(' -p 2222 -- me@::1 ')]);
  const folders = () => readdirSync(dir).filter((name) => name.startsWith('tscluster-ssh-'));
  expect(folders()).toHaveLength(1);
  client.close();
  await expect.poll(folders).toEqual([]);
});

test('a client logs in again when ssh has ended', async () => {
  const { client, logins } = await setUp(fakeSsh);
  await client.ping();
  process.kill(Number.parseInt(logins().join(), 10));
  await expect.poll(() => client.ping().then(logins)).toHaveLength(2);
});

test('a login outlasts a restart of the daemon', async () => {
  const { client, server, dir, logins } = await setUp(fakeSsh);
  await client.ping();
  await once(server.close(), 'close');
  for (let count = 0; count < 3; count++) await expect(client.ping()).rejects.toThrow('Check that the daemon runs');
  await once(server.listen(join(dir, 'api.sock')), 'listening');
  await client.ping();
  expect(logins()).toHaveLength(1);
});

test('a stream that nobody reads holds up no other, and its end reaches the daemon', async () => {
  const { client, server } = await setUp(fakeSsh);
  let isClosed = false;
  server.removeAllListeners('request').on('request', ({ url }, response) => {
    if (url === '/_ping') response.end();
    else response.on('close', () => (isClosed = true)).write(Buffer.alloc(32 * 2 ** 20));
  });
  const stream = client.swarm.backup();
  await stream.next();
  for (let count = 0; count < 20; count++) await client.ping();
  await stream.return(undefined);
  await expect.poll(() => isClosed).toBe(true);
});

test('large uploads and downloads pass each other', async () => {
  const { client, server } = await setUp(fakeSsh);
  const text = 'a'.repeat(4 * 2 ** 20);
  server.removeAllListeners('request').on('request', (request, response) => request.pipe(response));
  const echoes = await Promise.all([1, 2, 3, 4].map(() => client.checkPlan({ text })));
  expect(echoes.filter((echo) => echo.text === text).length).toBe(4);
});

test.each([
  ['Permission denied (publickey).', 'echo "Permission denied (publickey)." >&2; exit 255'],
  ["needs OpenSSH's client", 'exit 127'],
  ['none.sock is missing there', fakeSsh],
])('a failure says: %s', async (text, script) => {
  const { client } = await setUp(script, 'none.sock');
  await expect(client.ping()).rejects.toMatchObject({ sent: false, message: expect.stringContaining(text) });
});
