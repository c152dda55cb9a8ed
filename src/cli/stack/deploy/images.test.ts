/** Which image a deploy gives a database whose tag has moved. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { TestApi } from '../../../api/testing/fake-node.ts';
import { createClient } from '../../../client/index.ts';
import { ClusterError } from '../../../lib/errors.ts';
import { runCommand } from '../../testing/fake-daemon.ts';

const makeDigest = (letter: string) => `sha256:${letter.repeat(64)}`;
const kept = 'app_db keeps its image although the tag';
const deploy = 'stack deploy -d -c - app';

/** Deploys `db` at the digest `a`, and then moves all tags to `b`. `pushed` are the cluster's own. */
async function deployAndMove(db: object, pushed: readonly string[] = []) {
  const api = await TestApi.make();
  const cwd = mkdtempSync(join(tmpdir(), 'tsc-cli-'));
  await api.app.listen({ path: join(cwd, 'api.sock') });
  onTestFinished(async () => {
    await api.app.close();
    rmSync(cwd, { recursive: true });
  });
  const moveTo = (letter: string) => {
    api.node.resolveImage = async () => ({ mediaType: '', size: 1, platforms: [], digest: makeDigest(letter) });
  };
  const connect = (endpoint) => {
    const client = createClient(endpoint);
    client.images.listKept = async () => pushed.map((letter) => ({ digest: makeDigest(letter), names: [] }));
    return client;
  };
  const run = (line: string, changes = {}) =>
    runCommand(line.split(' '), {
      env: { TSCLUSTER_HOST: `unix://${cwd}/api.sock` },
      cwd,
      createClient: connect,
      stdin: JSON.stringify({
        services: { db: { volumes: ['data:/var/lib/postgresql/data'], ...db, ...changes } },
        volumes: { data: {} },
      }),
    });
  const readImage = () =>
    api.node.store.view.serviceByName('app_db').spec.TaskTemplate.ContainerSpec.Image.replace(/sha256:(.).*/, '$1');
  moveTo('a');
  expect(await run(deploy)).toMatchObject({ code: 0 });
  moveTo('b');
  return { api, run, readImage };
}

test.each([
  [{ image: 'postgres:17' }, 'postgres:17@a'],
  [{ image: 'postgres' }, 'postgres:latest@a'],
  [{ image: 'postgres:17', command: 'sh /start.sh' }, 'postgres:17@a'],
  [{ image: 'bitnami/mariadb:11', volumes: ['data:/bitnami/mariadb'] }, 'bitnami/mariadb:11@a'],
  [{ image: 'acme/postgres:latest' }, 'acme/postgres:latest@b'],
  [{ image: 'postgres:17', command: 'pg_dump', volumes: ['data:/dumps'] }, 'postgres:17@b'],
  [{ image: 'redis:7', volumes: ['data:/data'] }, 'redis:7@b'],
])('after its tag has moved, %j gets %s', async (db, image) => {
  const { run, readImage } = await deployAndMove(db);
  const { code, stderr } = await run(deploy, { environment: ['A=1'] });
  expect([code, readImage(), stderr.includes(kept)], stderr).toEqual([0, image, image.endsWith('@a')]);
});

test("a database's image that the user has pushed follows its tag", async () => {
  const { run, readImage } = await deployAndMove({ image: 'postgres:17' }, ['a', 'b']);
  await run(deploy);
  expect(readImage()).toBe('postgres:17@b');
});

test('a diff shows no change but says that the tag has moved, and the printed command upgrades for good', async () => {
  const { run, readImage } = await deployAndMove({ image: 'postgres:17' });
  const { code, stderr } = await run('stack diff -c - app');
  expect(code).toBe(0);
  await run(`${/run: tscluster (.*)/.exec(stderr)[1].replaceAll("'", '')} -d`);
  expect([(await run(deploy)).stderr.includes(kept), readImage()]).toEqual([false, 'postgres:17@b']);
});

test.each([
  ['stack deploy -d --resolve-image always -c - app', {}, 'postgres:17@b'],
  [deploy, { image: 'postgres:17.2' }, 'postgres:17.2@b'],
])('%s with %j upgrades a database', async (line, changes, image) => {
  const { run, readImage } = await deployAndMove({ image: 'postgres:17' });
  await run(line, changes);
  expect(readImage()).toBe(image);
});

test("a database that runs another tag than the file's differs from the file", async () => {
  const { run } = await deployAndMove({ image: 'postgres:16' });
  await run('service update -d --image postgres:17 app_db');
  expect(await run('stack diff -c - app')).toMatchObject({ code: 1 });
});

test('a failed lookup fails no deploy for a database, which would have kept its image anyway', async () => {
  const { api, run, readImage } = await deployAndMove({ image: 'postgres:17' });
  api.node.resolveImage = () => Promise.reject(new ClusterError('unavailable', 'down'));
  expect([(await run(deploy)).code, readImage()]).toEqual([0, 'postgres:17@a']);
});
