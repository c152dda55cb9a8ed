/** Autolock with a real daemon: what lies on its disk, and what a restart asks for. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { unlockIdentity } from '../../src/pki/autolock.ts';
import type { StoredIdentity } from '../../src/pki/stored-identity.ts';
import { findProgram } from '../../src/worker/system/programs.ts';
import { containerMap, running } from './cluster.ts';
import { execute, type Host, Hosts, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
let host: Host;

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tsl', network: '10.208.0', count: 1 });
  host = hosts.host(1);
  await serveLocalImages(hosts);
  await host.start();
});
afterAll(() => hosts?.down());

const stateOf = async (at: Host) => (await at.ok(['info', '--format', '{{.Swarm.LocalNodeState}}'])).trim();

/** Which of `texts` can be read in the files of the daemon, as they are or in base64. */
function readable(texts: readonly string[]): readonly string[] {
  const entries = readdirSync(join(host.dir, 'data'), { recursive: true, withFileTypes: true });
  const files = entries
    .filter((entry) => entry.isFile())
    .map((entry) => readFileSync(join(entry.parentPath, entry.name)));
  const isIn = (text: string) => files.some((bytes) => bytes.includes(text));
  return texts.filter((text) => isIn(text) || isIn(Buffer.from(text).toString('base64')));
}

test('a manager that starts again is locked until it gets the right key, and its containers go on', async () => {
  const output = await host.ok(['init', '--data-path', 'plain', '--autolock']);
  const key = /SWMKEY-1-\S{43}/.exec(output)?.[0] ?? expect.fail(output);
  await host.ok(['secret', 'create', 'words', '-'], 'words that nobody finds');
  await host.ok(['service', 'create', '-q', '--name', 'web', 'nginx']);
  const before = [await containerMap(hosts), (await running(host, 'web')).map(({ id }) => id)];
  await host.stop('SIGKILL');
  expect(readable([key, 'PRIVATE KEY', 'words that nobody finds'])).toEqual([]);

  await host.start();
  expect(await stateOf(host)).toBe('locked');
  expect((await host.cli(['service', 'ls'])).stderr).toContain('needs to be unlocked');
  expect(await containerMap(hosts)).toBe(before[0]);
  const other = key.slice(0, -5) + (key.endsWith('AAAAA') ? 'BBBBB' : 'AAAAA');
  expect(await host.cli(['unlock'], other)).toMatchObject({ code: 1, stderr: expect.stringContaining('invalid key') });
  expect(await stateOf(host)).toBe('locked');
  await host.ok(['unlock'], `${key}\n`);
  expect(await stateOf(host)).toBe('active');
  const after = await until('the task is known again', async () => {
    const tasks = await running(host, 'web');
    return tasks.length > 0 ? tasks : undefined;
  });
  expect([await containerMap(hosts), after.map(({ id }) => id)]).toEqual(before);
});

test.skipIf(findProgram('docker') === undefined)(
  "Docker's client rotates the key, unlocks with it, and turns autolock off",
  async () => {
    const docker = async (args: readonly string[], input = '') => {
      const result = await execute('docker', ['--host', `unix://${host.socket}`, 'swarm', ...args], { input });
      expect(result.code, `docker swarm ${args.join(' ')}: ${result.stderr}`).toBe(0);
      return result.stdout;
    };
    await docker(['update', '--autolock']);
    const key = (await docker(['unlock-key', '--rotate', '-q'])).trim();
    const identity = () => readFileSync(join(host.dir, 'data', 'identity.json'), 'utf8');
    const isOpenedBy = (text: string) => {
      try {
        return unlockIdentity(JSON.parse(identity()) as StoredIdentity, text).keyPem !== '';
      } catch {
        return false;
      }
    };
    await until('the file is sealed with it', async () => isOpenedBy(key) || undefined);
    await host.stop();
    await host.start();
    await docker(['unlock'], `${key}\n`);
    expect(await stateOf(host)).toBe('active');
    await docker(['update', '--autolock=false']);
    await until('the file is readable', async () => (identity().includes('PRIVATE KEY') ? true : undefined));
    await host.stop();
    await host.start();
    expect(await stateOf(host)).toBe('active');
  },
);
