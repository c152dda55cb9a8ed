import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Client, createClient } from './index.ts';

/** Stands in for ssh: a link is the forwarding, and the command runs here. */
const standIn = `echo "$$ $*" >>"$0.log"
while [ "$1" != -- ]; do [ "$1" != -L ] || ln -s "\${2#*:}" "\${2%:*}"; shift; done
echo Welcome; exec sh -c "$3"`;

async function setUp(script: string, socket = 'api.sock') {
  const dir = mkdtempSync(join(tmpdir(), 'ssh-'));
  writeFileSync(join(dir, 'ssh'), `#!/bin/sh\n${script}`, { mode: 0o755 });
  vi.stubEnv('PATH', `${dir}:${process.env['PATH']}`);
  const server = createServer((_, response) => response.end('{"Version":"1"}')).listen(join(dir, 'api.sock'));
  await once(server, 'listening');
  const client = createClient({ host: `ssh://me@[::1]:2222${dir}/${socket}` });
  onTestFinished(() => {
    client.close();
    server.close();
    vi.unstubAllEnvs();
    rmSync(dir, { recursive: true });
  });
  return { client, logins: () => readFileSync(join(dir, 'ssh.log'), 'utf8').trim().split('\n') };
}

test('the clients of an address log in once, and the last one leaves nothing behind', async () => {
  const { client, logins } = await setUp(standIn);
  const other = new Client(client.address);
  await Promise.all([client.ping(), client.ping(), other.ping()]);
  other.close();
  expect(await client.version()).toEqual({ Version: '1' });
  expect(logins()).toEqual([expect.stringContaining(' -p 2222 -- me@::1 ')]);
  const folder = /-L (\S+)\/api.sock:/.exec(logins().join())?.[1] ?? '';
  expect(existsSync(folder)).toBe(true);
  client.close();
  await expect.poll(() => existsSync(folder)).toBe(false);
});

test('a client logs in again when ssh has ended', async () => {
  const { client, logins } = await setUp(standIn);
  await client.ping();
  process.kill(Number.parseInt(logins().join(), 10));
  await expect.poll(() => client.ping().then(logins)).toHaveLength(2);
});

test.each([
  ['Permission denied (publickey).', 'echo "Permission denied (publickey)." >&2; exit 255'],
  ["Install OpenSSH's client", 'exit 127'],
  ['none.sock is missing there', standIn],
])('a failure says: %s', async (text, script) => {
  const { client } = await setUp(script, 'none.sock');
  await expect(client.ping()).rejects.toMatchObject({ sent: false, message: expect.stringContaining(text) });
});
