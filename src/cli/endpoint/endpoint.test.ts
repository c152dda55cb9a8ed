import { createHash } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { parseAddress } from '../../client/address.ts';
import { defaultHost } from '../../client/index.ts';
import { adviceWithoutDaemon } from '../../client/transport.ts';
import { contextArchive } from './docker-context.ts';
import { type Choice, chooseEndpoint, hasLocalDaemon } from './endpoint.ts';

const tls = { ca: 'CA', cert: 'CERT', key: 'KEY' };
const archive = contextArchive('ci', 'tcp://ci:2376', tls);
let dir: string;

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'endpoint-'));
  for (const [name, Host] of Object.entries({ a: 'ssh://a', 'b.tar': 'ssh://b', desktop: 'unix:///u/docker.sock' })) {
    const folder = join(dir, 'contexts/meta', createHash('sha256').update(name).digest('hex'));
    mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, 'meta.json'), JSON.stringify({ Endpoints: { docker: { Host } } }));
  }
  writeFileSync(join(dir, 'config.json'), '{"currentContext":"a"}');
  writeFileSync(join(dir, 'ci.tar'), archive);
});
afterEach(() => rmSync(dir, { recursive: true }));

function choose(choice: Partial<Choice>, env = {}) {
  const plain = { host: undefined, context: undefined, verb: 'ls', hasDaemon: false };
  return chooseEndpoint({ cwd: dir, env: { DOCKER_CONFIG: dir, ...env } }, { ...plain, ...choice });
}

test.each([
  [{}, {}, 'ssh://a'],
  [{}, { DOCKER_CONTEXT: 'b.tar' }, 'ssh://b'],
  [{}, { DOCKER_CONTEXT: 'ci.tar' }, 'tcp://ci:2376'],
  [{}, { DOCKER_CONTEXT: 'default' }, defaultHost],
  [{}, { DOCKER_CONTEXT: 'desktop' }, defaultHost],
  [{}, { DOCKER_HOST: 'unix:///d' }, defaultHost],
  [{}, { DOCKER_CONFIG: '/nowhere' }, defaultHost],
  [{}, { DOCKER_CONTEXT: 'a', TSCLUSTER_HOST: 'unix:///t' }, 'unix:///t'],
  [{ hasDaemon: true }, { DOCKER_CONTEXT: 'a' }, defaultHost],
  [{ hasDaemon: true, context: 'a' }, {}, 'ssh://a'],
  [{ verb: 'volume restore' }, {}, 'ssh://a'],
  [{ verb: 'volume restore', host: 'ssh://x,ssh://y' }, {}, 'ssh://x,ssh://y'],
  ...['init', 'join', 'leave', 'recover', 'restore', 'unlock'].map((verb) => [
    { verb },
    { TSCLUSTER_HOST: 'unix:///a,b,ssh://y' },
    'unix:///a,b',
  ]),
  [{ verb: 'init' }, {}, defaultHost],
  [{ verb: 'join' }, {}, defaultHost],
  [{ verb: 'restore' }, {}, defaultHost],
])('%j with %j talks to %s', async (choice, env, host) => {
  expect((await choose(choice, env)).host).toBe(host);
});

test('on a machine without the package, the advice for the default socket begins with ssh', () => {
  expect(adviceWithoutDaemon(parseAddress(defaultHost))).toMatch(
    /^[^.]* -H ssh:\/\/.*TSCLUSTER_HOST.*tscluster daemon$/,
  );
});

test('a stopped daemon counts', () => {
  expect(hasLocalDaemon({ TSCLUSTER_DATA_DIR: dir })).toBe(true);
});

test('the file of access create is a context, but only if it is complete', async () => {
  expect(await choose({ context: './ci.tar' })).toEqual({
    host: 'tcp://ci:2376',
    tls,
    accessFile: join(dir, 'ci.tar'),
  });
  for (const length of [0, 600, 1024]) {
    writeFileSync(join(dir, 'ci.tar'), archive.subarray(0, length));
    await expect(choose({ context: './ci.tar' })).rejects.toThrow('cannot use ./ci.tar: it is damaged');
  }
  await expect(choose({ context: 'no.tar' })).rejects.toThrow('open no.tar: no such file');
});

test('a context that cannot be read is an error', async () => {
  await expect(choose({}, { DOCKER_CONTEXT: 'gone' })).rejects.toThrow('there is no context "gone"');
  writeFileSync(join(dir, 'config.json'), '{');
  await expect(choose({})).rejects.toThrow('config.json is not a JSON object');
});
