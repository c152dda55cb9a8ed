/** Docker's socket in a stack file, through the real API and leader. The nodes' files are given. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { selfId } from '../../src/api/testing/fake-node.ts';
import { World } from '../../src/api/testing/remote.ts';
import { runCommand } from '../../src/cli/testing/fake-daemon.ts';
import { createClient } from '../../src/client/index.ts';
import { realClock } from '../../src/lib/real.ts';
import { defaultSocket, dockerSocket } from '../../src/model/api-socket.ts';
import { execute } from '../e2e/hosts.ts';
import { dockerClients } from '../support/docker-client.ts';

const [otherManager, worker] = ['m2', 'w1'].map((name) => name.padEnd(25, 'a'));
const placement = { constraints: ['node.role == manager'] };
const told = /gets \/run\/tscluster\/tscluster.sock in place of Docker's socket/;
const warned = "is Docker's socket";

async function makeCluster() {
  const world = await World.make();
  const { node, app } = world.api;
  const cwd = mkdtempSync(join(tmpdir(), 'tsc-socket-'));
  const host = `unix://${cwd}/api.sock`;
  await app.listen({ path: join(cwd, 'api.sock') });
  onTestFinished(async () => {
    await world.close();
    rmSync(cwd, { recursive: true });
  });
  await node.addNode(otherManager, { role: 'manager', spec: { Labels: {}, Role: 'manager', Availability: 'active' } });
  await node.addNode(worker);
  /** The nodes with a Docker Engine. That of a worker must not count. */
  const engines = new Set([worker]);
  const has = (id: string, path: string) => engines.has(id) && path.endsWith('/docker.sock');
  for (const id of [selfId, otherManager, worker])
    node.volumes.set(id, { hasBindFiles: async () => false, hasBindSource: async (path) => has(id, path) });
  node.openStream = async (id) => {
    if (!node.volumes.has(id)) throw new Error('silent');
    let found = [];
    return {
      send({ paths }) {
        found = paths.map((path) => has(id, path));
      },
      close() {},
      async *messages() {
        yield { kind: 'paths', found };
      },
    };
  };
  const run = (line: string, key?) => {
    const tls = { ca: key?.caPem, cert: key?.certPem, key: key?.keyPem };
    const endpoint = key === undefined ? { host } : { host: `tcp://127.0.0.1:${world.port}`, tls };
    const env = { TSCLUSTER_HOST: host };
    return runCommand(line.split(' '), {
      cwd,
      env,
      clock: realClock,
      createClient: async () => createClient(endpoint),
    });
  };
  const write = (keys: object): string => {
    const a = { image: 'x', volumes: [`${dockerSocket}:/s:ro`], deploy: { placement }, ...keys };
    writeFileSync(join(cwd, 'app.yml'), JSON.stringify({ version: '3.8', services: { a } }));
    return `stack deploy --resolve-image never -c ${cwd}/app.yml app`;
  };
  const read = () => node.store.view.serviceByName('app_a');
  return {
    world,
    engines,
    run,
    read,
    readSource: () => read()?.spec.TaskTemplate.ContainerSpec.Mounts[0].Source,
    deploy: (keys = {}, key?) => run(`${write(keys)} -d`, key),
    deployWith: (docker: string) =>
      execute(docker, ['-H', host, ...write({}).split(' ')], { env: { ...process.env, DOCKER_CONFIG: cwd } }),
  };
}

const create = `service create -d --no-resolve-image --name app_a --label com.docker.stack.namespace=app --constraint node.role==manager --mount type=bind,source=${dockerSocket},target=/s,readonly`;

test('a deploy stores our socket and says so once, and a later Docker Engine changes nothing', async () => {
  const { deploy, engines, read, readSource } = await makeCluster();
  const first = await deploy();
  expect(first).toMatchObject({ code: 0, stderr: expect.not.stringContaining('WILL FAIL') });
  expect(first.stderr.split(told)).toHaveLength(2);
  expect(read().spec.TaskTemplate.ContainerSpec.Mounts).toMatchObject([
    { Type: 'bind', Source: defaultSocket, Target: '/s', ReadOnly: true },
  ]);
  engines.add(selfId);
  expect(await deploy()).toMatchObject({ code: 0, stdout: expect.stringContaining('0 new, 0 changed'), stderr: '' });
  expect(await deploy({ image: 'y' })).toMatchObject({ code: 0, stderr: '' });
  expect(readSource()).toBe(defaultSocket);
});

describe.each(dockerClients())('$name', ({ path }) => {
  test.skipIf(path === undefined)('gets our socket too, and its second deploy changes nothing', async () => {
    const { deploy, deployWith, engines, read, readSource } = await makeCluster();
    const first = await deployWith(path);
    expect(first.code, first.stderr).toBe(0);
    expect(readSource()).toBe(defaultSocket);
    const { TaskTemplate } = read().spec;
    engines.add(selfId);
    const second = await deployWith(path);
    expect(second).toMatchObject({ code: 0, stderr: expect.stringMatching(told) });
    expect(second.stderr).not.toContain(warned);
    expect(read().spec.TaskTemplate).toEqual(TaskTemplate);
    await deploy();
    expect(readSource()).toBe(defaultSocket);
  });
});

test('the leader gives our socket to a single create, and says so in its dry run', async () => {
  const { run, readSource } = await makeCluster();
  for (const flag of [' --dry-run', '']) {
    const { stderr } = await run(`${create}${flag} x`);
    expect(stderr).toMatch(told);
    expect(stderr).not.toContain(warned);
  }
  expect(readSource()).toBe(defaultSocket);
});

test.each([
  [{ deploy: { placement: { constraints: ['node.role!=worker'] } } }, defaultSocket],
  [{ deploy: { placement, mode: 'global' } }, defaultSocket],
  [{ volumes: ['/run/docker.sock:/s'] }, defaultSocket],
  [{ deploy: {} }, dockerSocket],
  [{ deploy: { placement: { constraints: ['node.role!=manager'] } } }, dockerSocket],
  [{ deploy: { placement, mode: 'global-job' } }, dockerSocket],
  [{ 'x-schedule': '0 3 * * *' }, dockerSocket],
  [{ deploy: { placement, labels: { 'swarm.cronjob.schedule': '0 3 * * *' } } }, dockerSocket],
  [{ command: 'sh -c "while docker system prune -af; do sleep 86400; done"' }, dockerSocket],
])('a new service with %j mounts %s', async (keys, source) => {
  const { deploy, readSource } = await makeCluster();
  const { code, stderr } = await deploy(keys);
  expect([code, readSource(), stderr.includes(warned)], stderr).toEqual([0, source, source === dockerSocket]);
});

describe.each(['deploy', 'create'])("Docker's path stays at a %s", (command) => {
  test.each([
    ['has that socket', ({ engines }) => engines.add(otherManager)],
    ['is silent', ({ world }) => world.api.node.volumes.delete(otherManager)],
  ])('if a manager %s, and then in the existing service', async (_, prepare) => {
    const cluster = await makeCluster();
    const { deploy, run, engines, readSource, world } = cluster;
    const { volumes } = world.api.node;
    const answering = volumes.get(otherManager);
    prepare(cluster);
    expect((await (command === 'deploy' ? deploy() : run(`${create} x`))).stderr).toContain(warned);
    expect(readSource()).toBe(dockerSocket);
    engines.clear();
    volumes.set(otherManager, answering);
    expect((await deploy({ image: 'y' })).stderr).toMatch(/WILL FAIL.*app.yml:1: services.a: .* is Docker's socket/);
    expect(readSource()).toBe(dockerSocket);
  });
});

test("a rollback returns to Docker's path", async () => {
  const { deploy, run, engines, readSource } = await makeCluster();
  engines.add(selfId);
  await deploy();
  await deploy({ volumes: [`${defaultSocket}:/s:ro`] });
  expect(await run('stack rollback -d --to 1 app')).toMatchObject({ code: 0 });
  expect(readSource()).toBe(dockerSocket);
});

describe('a limited access', () => {
  const give = (world: World, paths: readonly string[]) =>
    world.give('ci', false, { Stacks: ['app'], Allow: paths.map((path) => `bind=${path}:ro`) });

  test.each([
    [[], false, defaultSocket],
    [[dockerSocket], false, defaultSocket],
    [[defaultSocket], true, dockerSocket],
  ])('with %j, beside an engine: %s, is asked for %s before any write', async (paths, hasEngine, needed) => {
    const { world, engines, deploy, run } = await makeCluster();
    const key = await give(world, paths);
    if (hasEngine) engines.add(selfId);
    const { version } = world.api.node.store.view;
    for (const answer of [
      await deploy({}, key),
      await run(`${create} x`, key),
      await run(`${create} --dry-run x`, key),
    ])
      expect(answer).toMatchObject({ code: 1, stderr: expect.stringContaining(`--allow-add bind=${needed}:ro`) });
    expect(world.api.node.store.view.version).toBe(version);
  });

  test.each([defaultSocket, dockerSocket])('needs only the grant for %s, if that is stored', async (path) => {
    const { world, engines, deploy, run, read, readSource } = await makeCluster();
    const key = await give(world, [path]);
    if (path === dockerSocket) engines.add(selfId);
    expect(await run(`${create} x`, key)).toMatchObject({ code: 0 });
    const spec = structuredClone(read().spec);
    spec.TaskTemplate.ContainerSpec.Mounts[0].Source = dockerSocket;
    const update = await world.ask(key, `POST /services/app_a/update?version=${read().meta.version}`, spec);
    expect([update.status, readSource()], update.text).toEqual([200, path]);
    await run('service rm app_a', key);
    const { code, stderr } = await deploy({}, key);
    expect([code, readSource(), stderr.includes(warned)], stderr).toEqual([0, path, path === dockerSocket]);
    expect((await deploy({}, key)).stdout).toContain('0 new, 0 changed');
  });
});
