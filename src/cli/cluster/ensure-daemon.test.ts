import { existsSync, readFileSync, symlinkSync, unlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { parseDaemonOptions } from '../../node/daemon-options.ts';
import type { World } from '../context.ts';
import { readSettings } from '../daemon/settings.ts';
import { FakeDaemon, fail, runCommand } from '../testing/fake-daemon.ts';

const token = `SWMTKN-1-${'a'.repeat(50)}-${'b'.repeat(25)}`;
const handwritten = "# mine\nHTTPS_PROXY='http://proxy'\nTSCLUSTER_HOSTNAME=old\n";
let daemon: FakeDaemon;
let socket: string;
let file: string;
let starts: (readonly string[])[];

beforeEach(async () => {
  daemon = await FakeDaemon.start();
  [socket, file, starts] = [join(daemon.dir, 'new.sock'), join(daemon.dir, 'daemon.env'), []];
  writeFileSync(file, handwritten);
  let LocalNodeState = 'inactive';
  daemon
    .on('GET', '/_ping', () => ({}))
    .on('GET', '/info', () => ({ Swarm: { LocalNodeState } }))
    .on('POST', '/swarm/join', () => ((LocalNodeState = 'active'), {}));
});
afterEach(() => daemon.stop());

function joinWith(flags: readonly string[], world: Partial<World> = {}) {
  return runCommand(['join', '--token', token, '--socket', socket, '--data-dir', daemon.dir, ...flags, '10.0.0.1'], {
    async startDaemon({ args }) {
      starts.push(args);
      symlinkSync(daemon.socket, socket);
      return { pid: 4711, logFile: 'daemon.log', stop: async () => unlinkSync(socket) };
    },
    ...world,
  });
}

test('join starts a daemon with its flags, and the same line again finds the node in its cluster', async () => {
  expect((await joinWith(['--hostname', 'h1'])).stderr).toContain('starting one.\nDaemon started (pid 4711');
  expect(await joinWith(['--hostname', 'h1'])).toMatchObject({ code: 0, stdout: expect.stringContaining('is back') });
  expect((await joinWith(['--hostname', 'h2'])).stderr).toContain('--hostname would have no effect');
  expect(starts).toEqual([['--data-dir', daemon.dir, '--socket', socket, '--hostname', 'h1']]);
});

test('the next daemon has the flags and variables of join, except those of one run', async () => {
  const flags = ['--hostname', 'h1', '--label', 'a="$b" \\c', '--label', 'd=e', '--boot-id', 'one', '--trace', 'all'];
  await joinWith(flags, { env: { TSCLUSTER_ALLOW: 'gpu' } });
  expect(parseDaemonOptions({}, readSettings({ dataDir: daemon.dir }, {}).variables)).toMatchObject({
    hostname: 'h1',
    labels: { a: '"$b" \\c', d: 'e' },
    allows: ['gpu'],
    bootId: undefined,
    trace: [],
  });
  expect(readFileSync(file, 'utf8')).toMatch(/^# mine\nHTTPS_PROXY='http:\/\/proxy'\nTSCLUSTER_DATA_DIR=/);
});

test.each(['a=b,c', 'a=b,c=d', 'a=b\nLD_PRELOAD=x'])('the label %j cannot be saved, and is refused', async (label) => {
  expect((await joinWith(['--label', label])).stderr).toContain('cannot contain commas or control characters');
  expect([starts, readFileSync(file, 'utf8')]).toEqual([[], handwritten]);
});

test('flags with which the daemon does not start are not saved', async () => {
  const { code } = await joinWith(['--api-addr', '192.0.2.1'], { startDaemon: () => Promise.reject(new Error('no')) });
  expect([code, readFileSync(file, 'utf8')]).toEqual([1, handwritten]);
});

test('a join that fails takes back its settings and its daemon', async () => {
  daemon.on('POST', '/swarm/join', () => fail(400, 'port in use'));
  expect((await joinWith(['--api-addr', '0.0.0.0:2377'])).stderr).toContain('port in use');
  expect([existsSync(socket), readFileSync(file, 'utf8')]).toEqual([false, handwritten]);
});

test('a file of settings that is a device is refused before it is read, except /dev/null', () => {
  const from = (device) => {
    unlinkSync(file);
    symlinkSync(device, file);
    return readSettings({ dataDir: daemon.dir }, {}).variables;
  };
  expect(from('/dev/null')).toEqual({});
  expect(() => from('/dev/zero')).toThrow(`${file} is not a regular file`);
});
