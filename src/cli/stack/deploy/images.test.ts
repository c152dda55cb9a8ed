/** Which image a deploy gives a service whose tag has moved. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { TestApi } from '../../../api/testing/fake-node.ts';
import { createClient } from '../../../client/index.ts';
import { ClusterError } from '../../../lib/errors.ts';
import { runCommand } from '../../testing/fake-daemon.ts';

const makeDigest = (letter: string) => `sha256:${letter.repeat(64)}`;
const kept = 'app_db keeps its image although the tag';
const deploy = 'stack deploy -d -c - app';

/** Deploys `db` at the digest `a`, and then moves all tags to `b`. `pushed` are the cluster's own. */
async function deployAndMove(db: object, pushed: readonly string[] = [], others = {}) {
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
    client.images.listOnManagers = async () => pushed.map((letter) => ({ digest: makeDigest(letter), names: [] }));
    return client;
  };
  const run = (line: string, changes = {}, more = others) =>
    runCommand(line.split(' '), {
      env: { TSCLUSTER_HOST: `unix://${cwd}/api.sock`, DOCKER_CONFIG: cwd },
      cwd,
      createClient: connect,
      stdin: JSON.stringify({
        services: { db: { volumes: ['data:/var/lib/postgresql/data'], ...db, ...changes }, ...more },
        volumes: { data: {} },
      }),
    });
  const readImage = (name = 'app_db') =>
    api.node.store.view.serviceByName(name).spec.TaskTemplate.ContainerSpec.Image.replace(/sha256:(.).*/, '$1');
  moveTo('a');
  expect(await run(deploy)).toMatchObject({ code: 0 });
  moveTo('b');
  return { api, cwd, moveTo, run, readImage };
}

test.each([
  [{ image: 'postgres:17' }, 'postgres:17@a'],
  [{ image: 'postgres' }, 'postgres:latest@a'],
  [{ image: 'postgres:17', command: 'sh /start.sh' }, 'postgres:17@a'],
  [{ image: 'bitnami/mariadb:11', volumes: ['data:/bitnami/mariadb'] }, 'bitnami/mariadb:11@a'],
  [{ image: 'postgres', pull_policy: 'always' }, 'postgres:latest@a'],
  [{ image: 'acme/postgres:17' }, 'acme/postgres:17@b'],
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

describe('a moved tag of another program', () => {
  const app = { image: 'x', volumes: ['data:/data'] };
  const refusal = /^Error: .*services.db.image is unchanged, but would now bring a new version of /m;

  test.each([
    { image: 'x' },
    { image: 'x:stable' },
    { image: 'n8n.example:5000/n8n' },
    { volumes: ['/srv/data:/data'] },
    { volumes: ['/data'] },
    { pull_policy: 'build' },
  ])('stops the deploy of %j before any change', async (keys) => {
    const { api, run } = await deployAndMove({ ...app, ...keys });
    const before = [...api.node.store.view.list('service')];
    expect(await run(deploy, { user: 'u' }, { added: { image: 'y' } })).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(refusal),
    });
    expect([...api.node.store.view.list('service')]).toEqual(before);
  });

  test('stops a deploy that only spells the tag otherwise', async () => {
    const { run } = await deployAndMove(app);
    expect(await run(deploy, { image: 'x:latest' })).toMatchObject({ code: 1, stderr: expect.stringMatching(refusal) });
  });

  test.each([
    [{ image: 'x:v3' }, {}, 'x:v3@b'],
    [{ volumes: [] }, {}, 'x:latest@b'],
    [{ volumes: ['data:/data:ro'] }, {}, 'x:latest@b'],
    [{ volumes: ['/app/node_modules'] }, {}, 'x:latest@b'],
    [{ volumes: ['/var/log/app:/out', '/etc/localtime:/etc/localtime', '/run/a.sock:/a.sock'] }, {}, 'x:latest@b'],
    [{}, { image: 'x:stable' }, 'x:stable@b'],
    [{ image: `x:stable@${makeDigest('a')}` }, { image: 'x:stable' }, 'x:stable@b'],
    [{}, { image: `x:latest@${makeDigest('b')}` }, 'x:latest@b'],
    [{}, { pull_policy: 'always' }, 'x:latest@b'],
    [{}, { pull_policy: 'every_12h' }, 'x:latest@b'],
    [{}, { pull_policy: 'missing' }, 'x:latest@a'],
    [{}, { pull_policy: 'never' }, 'x:latest@a'],
    [{ image: 'x:1', volumes: [] }, { pull_policy: 'if_not_present' }, 'x:1@a'],
    [{ image: 'x:1', pull_policy: 'missing' }, { image: 'x:2' }, 'x:2@b'],
  ])('lets %j pass with %j, and gives %s', async (first, changes, image) => {
    const { run, readImage } = await deployAndMove({ ...app, ...first });
    const { code, stderr } = await run(deploy, changes);
    expect([code, readImage()], stderr).toEqual([0, image]);
  });

  test.each([
    ['always', undefined, 'b'],
    ['changed', undefined, 'a'],
    ['never', undefined, 'a'],
    ['always', 'missing', 'b'],
    ['changed', 'always', 'a'],
  ])('--resolve-image %s answers once, with the policy %s', async (when, pull_policy, letter) => {
    const { run, moveTo, readImage } = await deployAndMove({ ...app, pull_policy });
    const { code } = await run(`stack deploy -d --resolve-image ${when} -c - app`);
    expect([code, readImage()]).toEqual([0, `x:latest@${letter}`]);
    moveTo('c');
    expect((await run(deploy, { pull_policy: undefined })).code).toBe(1);
  });

  test('is shown by a diff, which says that a deploy would stop', async () => {
    const { run } = await deployAndMove(app);
    expect(await run('stack diff -c - app')).toMatchObject({
      code: 1,
      stdout: expect.stringContaining('~ service app_db'),
      stderr: expect.stringMatching(/a deploy would stop: .*a new version of x:latest/),
    });
  });

  test('does not stop a rollback, after which the policy "missing" keeps the earlier image', async () => {
    const { run, readImage } = await deployAndMove(app);
    await run(deploy, { pull_policy: 'always' });
    expect([(await run('stack rollback -d --to 1 app')).code, readImage()]).toEqual([0, 'x:latest@a']);
    expect([(await run(deploy, { pull_policy: 'missing' })).code, readImage()]).toEqual([0, 'x:latest@a']);
  });

  test.each([
    ['missing', 'a'],
    ['always', 'b'],
  ])('the policy %s gives one image to all services that name it, also to a new one', async (pull_policy, letter) => {
    const { run, readImage } = await deployAndMove(app, [], { migrate: { image: 'x' }, other: { image: 'y' } });
    await run(
      deploy,
      {},
      { migrate: { image: 'x', pull_policy }, added: { image: 'x:latest' }, other: { image: 'y' } },
    );
    expect(['app_db', 'app_migrate', 'app_added'].map(readImage)).toEqual(Array(3).fill(`x:latest@${letter}`));
    expect(readImage('app_other')).toBe('y:latest@b');
  });

  test('the policy "missing" needs no registry, and undoes another tag that was set by hand', async () => {
    const { api, run, moveTo, readImage } = await deployAndMove({ ...app, pull_policy: 'missing' });
    api.node.resolveImage = () => Promise.reject(new ClusterError('unavailable', 'down'));
    expect(await run(deploy)).toMatchObject({ code: 0, stderr: '' });
    moveTo('b');
    await run('service update -d --image x:test app_db');
    await run(deploy);
    expect(readImage()).toBe('x:latest@b');
  });

  test.each([
    ['passes if the image is private', true, 0, 'x:latest@b'],
    ['is refused if the image is public', false, 1, 'x:latest@a'],
  ])('with a stored login %s', async (_, isPrivate, code, image) => {
    const { api, cwd, run, moveTo, readImage } = await deployAndMove(app);
    const auths = { 'https://index.docker.io/v1/': { auth: btoa('me:pw') } };
    writeFileSync(join(cwd, 'config.json'), JSON.stringify({ auths }));
    moveTo('a');
    await run('stack deploy -d --with-registry-auth -c - app');
    moveTo('b');
    const { resolveImage } = api.node;
    api.node.resolveImage = (name, auth) =>
      isPrivate && !auth ? Promise.reject(new ClusterError('permission_denied', 'denied')) : resolveImage(name, auth);
    expect([(await run(deploy)).code, readImage()]).toEqual([code, image]);
  });

  test('a misspelt policy is refused', async () => {
    const { run } = await deployAndMove(app);
    expect((await run(deploy, { pull_policy: 'mising' })).stderr).toContain('"mising" is no pull policy');
  });
});
