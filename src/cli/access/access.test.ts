import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import type { Endpoint } from '../../client/index.ts';
import { FakeDaemon, fail, runCommand } from '../testing/fake-daemon.ts';

let daemon: FakeDaemon;
beforeEach(async () => {
  daemon = await FakeDaemon.start();
  const Hosts = ['tcp://10.0.0.1:2376', 'tcp://10.0.0.2:2376'];
  daemon.on('POST', '/tscluster/access/create', () => ({ ID: 'a', Certificate: 'CERT', CA: 'ROOT', Hosts }));
});
afterEach(() => daemon.stop());

test('create writes a file for its owner alone, and sends no key', async () => {
  const { code, stdout } = await daemon.run(['access', 'create', '--read-only', 'laptop']);
  expect([code, stdout]).toEqual([0, expect.stringContaining('docker context import laptop laptop.tar')]);
  expect(stdout).toContain('opens tcp://10.0.0.2:2376');
  const file = join(daemon.dir, 'laptop.tar');
  expect(statSync(file).mode & 0o777).toBe(0o600);
  expect(readFileSync(file, 'utf8')).toContain('PRIVATE KEY');
  const body = { Name: 'laptop', ReadOnly: true, SigningRequest: expect.stringContaining('CERTIFICATE REQUEST') };
  expect(daemon.posts().map((request) => request.body)).toEqual([body]);
  expect(readFileSync(file, 'utf8')).toContain('"Host":"tcp://10.0.0.1:2376"');
  expect((await endpointsOf(['--context', file])).asked).toMatchObject([{ host: `${host},tcp://10.0.0.2:2376` }]);
  expect(JSON.stringify(daemon.posts())).not.toContain('PRIVATE KEY');
});

test('create overwrites nothing, and leaves no file when it is refused', async () => {
  writeFileSync(join(daemon.dir, 'laptop.tar'), 'mine');
  expect((await daemon.run(['access', 'create', 'laptop'])).stderr).toBe('Error: open laptop.tar: it exists already\n');
  expect(daemon.posts()).toEqual([]);
  daemon.on('POST', '/tscluster/access/create', () => fail(400, 'no manager serves the API'));
  expect((await daemon.run(['access', 'create', 'other'])).code).toBe(1);
  expect(existsSync(join(daemon.dir, 'other.tar'))).toBe(false);
});

const host = 'tcp://10.0.0.1:2376';
const tls = { ca: 'CA', cert: 'CERT', key: 'KEY' };

function writeTls(folder: string): void {
  for (const [name, text] of Object.entries(tls)) writeFileSync(join(folder, `${name}.pem`), text);
}

/** Runs `info`, and gives what the client was made for. */
async function endpointsOf(flags: readonly string[], env: Readonly<Record<string, string>> = {}) {
  const asked: Endpoint[] = [];
  const createClient = async ({ host, tls }: Endpoint) => {
    asked.push({ host, tls });
    throw new Error('enough');
  };
  const all = { DOCKER_CONFIG: daemon.dir, TSCLUSTER_HOST: 'unix:///elsewhere', ...env };
  const { stderr } = await runCommand([...flags, 'info'], { env: all, createClient });
  return { stderr, asked };
}

test('--context takes address and certificates from where docker context import puts them', async () => {
  const id = createHash('sha256').update('x').digest('hex');
  const [meta, files] = [join(daemon.dir, 'contexts/meta', id), join(daemon.dir, 'contexts/tls', id, 'docker')];
  for (const folder of [meta, files]) mkdirSync(folder, { recursive: true });
  const write = (Host: string) =>
    writeFileSync(join(meta, 'meta.json'), JSON.stringify({ Name: 'x', Endpoints: { docker: { Host } } }));
  write(host);
  expect(await endpointsOf(['--context', 'x'])).toEqual({
    asked: [],
    stderr: expect.stringContaining('cannot use the context "x": open '),
  });
  writeTls(files);
  expect((await endpointsOf(['--context', 'x'])).asked).toEqual([{ host, tls }]);
  expect((await endpointsOf(['--context', 'x', '-H', host])).asked).toEqual([]);
  write('unix:///a');
  expect((await endpointsOf(['--context', 'x'])).asked).toEqual([{ host: 'unix:///a' }]);
  expect((await endpointsOf(['--context', 'y'])).stderr).toContain('import it with "docker context import y FILE"');
});

test("--host takes certificates from where the environment of Docker's client says", async () => {
  const env = { DOCKER_TLS_VERIFY: '1', DOCKER_CERT_PATH: daemon.dir };
  expect((await endpointsOf(['-H', host], env)).asked).toEqual([]);
  writeTls(daemon.dir);
  expect((await endpointsOf(['-H', host], env)).asked).toEqual([{ host, tls }]);
  expect((await endpointsOf([], env)).asked).toEqual([{ host: 'unix:///elsewhere' }]);
});

test('plain TCP to another machine warns, on this one it does not', async () => {
  const stderrOf = async (host: string) => (await runCommand(['-H', host, 'info'], {})).stderr;
  expect(await stderrOf('tcp://0.0.0.0:1')).toMatch(/^Warning: the connection to .* is not encrypted.*access create/);
  expect(await stderrOf('tcp://localhost:1')).toMatch(/^Cannot connect/);
  expect(await stderrOf('tcp://127.0.0.1:1')).toMatch(/^Cannot connect/);
});
