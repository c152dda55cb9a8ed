/** Replicas on a local volume must say whether they share one folder. Each printed way on works. */
import { describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { Scene } from './scene.ts';

const web = { image: 'web', volumes: ['up:/up'] };
const split = /would have a separate folder/;

async function make() {
  const scene = await Scene.make();
  // The simulator takes a replica with a folder of its own for a loss.
  scene.world.files.started = scene.world.files.step = () => {};
  scene.world.files.isLatest = () => true;
  const send = (services: object, volumes = {}, flags = '') =>
    scene.shell.run(
      `stack deploy --resolve-image never ${flags} -c - app`,
      JSON.stringify({ services, volumes: { up: {}, more: {}, ...volumes } }),
    );
  const getService = (name: string) => scene.view.serviceByName(name);
  return {
    ...{ scene, send, getService },
    async deploy(...args: Parameters<typeof send>) {
      const { code, stderr } = await send(...args);
      expect(code, stderr).toBe(0);
      return stderr;
    },
    async refuse(line: string) {
      const { code, stderr } = await scene.shell.run(line);
      expect(code, line).toBe(1);
      return stderr;
    },
    /** Stores a size past the leader's checks, as an earlier release did. */
    storeSize: (name: string, Replicas: number) =>
      scene.edit('service', getService(name).id, ({ spec }) => ({
        spec: { ...spec, Mode: { Replicated: { Replicas } } },
      })),
    countNodes: (...names: string[]) => new Set(names.flatMap((name) => scene.nodesOf(name))).size,
    listTaskIds: (name: string) => [...scene.view.tasksOfService(getService(name).id)].map(({ id }) => id),
  };
}

/** Lists the lines that a refusal offers, without their comments. */
function listOffers(text: string): string[] {
  return text.match(/^ {4}.*/gm).map((line) => line.replace(/ +#.*/, '').trim());
}

describe('the printed way on', () => {
  test.each([
    ['one folder', 0, 1],
    ['a folder on each node', 1, 3],
  ])('gives an external volume %s, by a label that any client sends', async (_, choice, nodes) => {
    const { scene, send, deploy, getService, countNodes } = await make();
    await scene.sh('volume create up');
    const volumes = { up: { external: true } };
    const { stderr } = await send({ first: { image: 'x' }, web: { ...web, scale: 3 } }, volumes);
    expect(stderr).toContain('under deploy.labels of web in the stack file, and deploy again');
    expect(getService('app_first')).toBeUndefined();
    const labels = parse(listOffers(stderr)[choice]);
    expect(await deploy({ web: { ...web, scale: 3, deploy: { labels } } }, volumes)).not.toContain('separate');
    expect([countNodes('app_web'), scene.found('split')]).toEqual([nodes, undefined]);
  });

  test('gives each server of a cluster its own volume', async () => {
    const { scene, send, deploy } = await make();
    const consul = { image: 'consul', volumes: ['up:/consul/data'], scale: 3 };
    await deploy({ consul }, { up: parse(listOffers((await send({ consul })).stderr)[2]) });
    expect((await scene.sh('volume ls -q')).split('\n')).toEqual(
      expect.arrayContaining(['app_up-1', 'app_up-2', 'app_up-3']),
    );
  });

  test('comes for all services and volumes in one round', async () => {
    const { send, deploy } = await make();
    const services = {
      web: { image: 'web', volumes: ['up:/up', 'more:/more'], scale: 2 },
      mail: { image: 'mail', volumes: ['mail:/mail'], scale: 2 },
    };
    const { stderr } = await send(services, { mail: {} });
    expect(stderr).toMatch(/app_web .* volumes "app_(up|more)" and "app_(up|more)"/);
    for (const [, key, line] of stderr.matchAll(/deploy.labels of (\w+).*\n(.*)/g))
      services[key].deploy = { labels: parse(line) };
    await deploy(services, { mail: {} });
  });

  test.each([0, 1, 2])('number %i works for service create', async (choice) => {
    const { scene, refuse } = await make();
    const mount = '--mount source=up,target=/up';
    const offer = listOffers(await refuse(`service create --no-resolve-image --replicas 2 ${mount} web`))[choice];
    await scene.create('web', `--replicas 2 ${offer.startsWith('--mount') ? '' : mount} ${offer} web`);
    await scene.runs('web', 2);
  });

  test('works for service scale, and the answer cannot be taken back silently', async () => {
    const { scene, refuse, countNodes } = await make();
    await scene.create('web', '--mount source=up,target=/up web');
    await scene.runs('web');
    await scene.sh(listOffers(await refuse('service scale web=3'))[0], 'service scale web=3');
    expect(countNodes('web')).toBe(1);
    expect(await refuse('service update -d --label-rm tscluster.one-node web')).toMatch(split);
  });

  test("works for scaling a stack's service", async () => {
    const { scene, deploy, refuse, countNodes } = await make();
    await deploy({ web });
    const [, update] = /first run: (.*)/.exec(await refuse('service scale app_web=3'));
    await scene.sh(update, 'service scale app_web=3');
    expect(countNodes('app_web')).toBe(1);
  });

  test('keeps readers with their writer', async () => {
    const { scene, send, deploy, countNodes } = await make();
    const services = { one: { ...web }, readers: { ...web, volumes: ['up:/up:ro'], scale: 3 } };
    const { stderr } = await send(services);
    const [, key, line] = /deploy.labels of (\w+).*\n(.*)/.exec(stderr);
    expect(stderr).not.toContain('Task.Slot');
    services[key].deploy = { labels: parse(line) };
    await deploy(services);
    expect([countNodes('app_one', 'app_readers'), scene.found('split')]).toEqual([1, undefined]);
  });

  test('is not one node if a global service has the volume too', async () => {
    const { scene, refuse } = await make();
    await scene.create('agent', '--mode global --mount source=up,target=/up,readonly web');
    const text = await refuse('service create --no-resolve-image --replicas 2 --mount source=up,target=/up web');
    expect(listOffers(text)).toEqual(['--label tscluster.one-node=false']);
  });
});

test('another service cannot take x-one-node away from replicas', async () => {
  const { scene, refuse } = await make();
  await scene.create('owner', '--mount source=up,target=/up,volume-label=tscluster.one-node=true web');
  await scene.create('web', '--replicas 2 --mount source=up,target=/up web');
  const change = 'service update -d --no-resolve-image --mount-rm /up owner';
  await scene.sh(listOffers(await refuse(change))[0], change);
});

test('replicas on one host cannot leave their files by another constraint, unless those move too', async () => {
  const { scene, send, deploy } = await make();
  const place = (host: string, labels = {}) => ({
    web: { ...web, deploy: { replicas: 2, labels, placement: { constraints: [`node.hostname==${host}`] } } },
  });
  expect(await deploy(place('a2'))).not.toContain('separate');
  await scene.world.pass(5_000);
  scene.host('a2').volumes.disk.contents.set('app_up', 'uploads');
  expect(scene.found('split')).toBeUndefined();
  expect((await send({ web: { ...web, scale: 2 } })).stderr).toMatch(split);
  await deploy(place('a3', parse(listOffers((await send(place('a3'))).stderr)[0])));
  expect([scene.nodesOf('app_web'), scene.host('a3').volumes.disk.contents.get('app_up')]).toEqual([
    ['a3', 'a3'],
    'uploads',
  ]);
});

test.each([
  [{ 'x-exclusive': false }, { up: { 'x-one-node': false } }],
  [{ deploy: { labels: { 'tscluster.one-node': 'false' } } }, {}],
])('writing %j and %j replaces no task, and lets it scale', async (keys, volumes) => {
  const { scene, deploy, listTaskIds } = await make();
  await deploy({ web });
  const before = listTaskIds('app_web');
  await deploy({ web: { ...web, ...keys } }, volumes);
  expect(listTaskIds('app_web')).toEqual(before);
  await scene.sh('service scale app_web=2');
  // A client that drops the answer splits nothing that was one.
  await deploy({ web: { ...web, scale: 2 } });
});

test('a split that runs already is not judged, nor is its start or a rollback to it', async () => {
  const { scene, deploy, storeSize, getService } = await make();
  await deploy({ web });
  await storeSize('app_web', 2);
  expect(scene.found('split').text).toContain('is a separate folder on each node');
  await deploy({ web: { ...web, scale: 3 } });
  await scene.sh('stack stop app', 'stack start app');
  await deploy({ web: { ...web, scale: 3 } }, { up: { 'x-one-node': true } });
  await scene.sh('stack rollback -d app');
  expect(JSON.stringify(getService('app_web').spec)).not.toContain('one-node');
});

describe('a service without replicas', () => {
  test('returns to its last size on a named volume, also after a change', async () => {
    const { scene, deploy, storeSize } = await make();
    await deploy({ web });
    await storeSize('app_web', 3);
    await scene.sh('service scale app_web=0', 'service scale app_web=3', 'service scale app_web=0');
    await scene.update('app_web', '--env-add A=b');
    await deploy({ web: { ...web, scale: 3 } });
    expect(scene.nodesOf('app_web')).toHaveLength(3);
  });

  test('gets no new split by way of 0', async () => {
    const { scene, refuse } = await make();
    await scene.create('one', '--mount source=up,target=/up web');
    await scene.create('three', '--replicas 3 web');
    await scene.sh('service scale one=0 three=0');
    expect(await refuse('service scale one=2')).toMatch(split);
    expect(await refuse('service update -d --mount-add source=more,target=/up three')).toMatch(split);
  });

  test("returns to its last size after its replicas wrote to an image's VOLUME", async () => {
    const { scene, deploy, refuse, getService } = await make();
    for (const { volumes } of scene.world.agents) volumes.disk.imageVolumes.set('site:1', { '/d': '' });
    const write = async () => {
      for (const { executor, volumes } of scene.world.agents)
        for (const id of executor.running()) {
          const task = scene.view.get('task', id);
          if (task.serviceName === 'app_a') volumes.disk.contents.set(volumes.disk.findAt(task, '/d'), id);
        }
      await scene.world.pass(5_000);
    };
    await deploy({ a: { image: 'site:1', scale: 3 } });
    await write();
    await scene.sh('service scale app_a=0');
    await scene.world.pass(5_000);
    await scene.sh('service scale app_a=3');
    expect([scene.nodesOf('app_a').length, getService('app_a').keptVolumes ?? []]).toEqual([3, []]);

    await scene.sh('service scale app_a=1');
    await write();
    await scene.sh('service scale app_a=0');
    expect(await refuse('service scale app_a=2')).toContain('another replica would not have them');
  });

  test("does not return beside a server that has taken over its database's volume", async () => {
    const { scene, refuse } = await make();
    const flags = '--mount source=rows,target=/var/lib/postgresql/data postgres:17';
    await scene.create('one', flags);
    await scene.sh('service scale one=0');
    await scene.create('two', flags);
    expect(await refuse('service scale -d one=1')).toContain('both keep a database');
  });
});
