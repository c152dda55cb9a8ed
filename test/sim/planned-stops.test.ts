/** No planned stop takes a site down. These cases count the time in which no backend listens. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { ClusterError } from '../../src/lib/errors.ts';
import { VirtualClock } from '../../src/lib/testing/virtual-clock.ts';
import { listBackends } from '../../src/model/networks/network.ts';
import { createAuthority } from '../../src/pki/root.ts';
import { Run } from './run.ts';
import { Shell } from './shell.ts';

const root = createAuthority(new VirtualClock().now());
const startFirst = { order: 'start-first', failure_action: 'rollback', monitor: '3s' };
const stopFirst = { order: 'stop-first' };
const pausing = { ...startFirst, failure_action: 'pause' };

async function openSite(first: string, settings = {}, firstKeys = {}) {
  const run = new Run(2, 5, { hasAgentOnManager: true, root, size: { managers: 1, agents: 5 } });
  const { world } = run;
  await world.setUp();
  const shell = new Shell(world);
  const site = {
    run,
    world,
    shell,
    downMs: 0,
    /** For how long a backend has refused while another listened. */
    patchyMs: 0,
    deploy(image: string, flags = '', { deploy = {}, others = {}, ...keys } = {}) {
      const placement = { constraints: ['node.role==worker', 'node.labels.off!=true'] };
      const common = { 'x-routes': ['a.test:80,tls=off'], 'x-progress-deadline': '25s', ...firstKeys };
      const web = {
        image,
        ...common,
        ...keys,
        deploy: { update_config: startFirst, placement, ...settings, ...deploy },
      };
      const file = { services: { web, ...others }, ...(web.volumes && { volumes: { data: {} } }) };
      writeFileSync(join(shell.dir, 'compose.yaml'), JSON.stringify(file));
      return shell.run(`stack deploy --resolve-image never ${flags} shop`);
    },
    async begin(image: string, ms = 4_000, keys = {}) {
      expect(await site.deploy(image, '--detach', keys)).toMatchObject({ code: 0 });
      await world.pass(ms);
    },
    get containers() {
      return world.agents.flatMap((host) =>
        host.executor.running().flatMap((id) => {
          const { task } = host.programs.starts.get(id);
          const listens = !host.programs.listSilent().includes(task);
          const image = task.spec.ContainerSpec.Image.replace(':latest', '');
          return task.serviceName === 'shop_web' ? { host, id, listens, image } : [];
        }),
      );
    },
    get service() {
      return run.view.serviceByName('shop_web');
    },
    reach: (state: string | undefined, ...images: string[]) =>
      run.until(`${state} with ${images}`, () => {
        const running = site.containers.map(({ image }) => image).sort();
        return site.service.updateStatus?.state === state && running.join() === images.join();
      }),
  };
  await site.begin(first, first.startsWith('slow') ? 25_000 : 8_000);
  const watch = () => {
    const backends = listBackends(world.agents.at(-1).executor.networks.state.tasks.values());
    const reached = site.containers.filter(({ id }) => backends.some(({ taskId }) => taskId === id));
    if (!reached.some(({ listens }) => listens)) site.downMs += 200;
    else if (reached.some(({ listens }) => !listens)) site.patchyMs += 200;
    world.clock.timer(200, watch);
  };
  watch();
  return site;
}

const unharmed = { downMs: 0, patchyMs: 0 };
const harm = ({ downMs, patchyMs }) => ({ downMs, patchyMs });

describe('a site without update_config', () => {
  const unnamed = { update_config: undefined };

  test.each([
    [{}, 1],
    [{ replicas: 4, placement: { constraints: ['node.role==worker'], max_replicas_per_node: 1 } }, 4],
    [{ mode: 'global' }, 4],
    [{ rollback_config: { parallelism: 2 } }, 1],
    [{ resources: { reservations: { memory: '16M' } } }, 1],
  ])('and with %j stays up in a good release, a bad one and a rollback', async (settings, count) => {
    const site = await openSite('good', { ...unnamed, ...settings });
    const good = await site.deploy('late', '--wait');
    expect([good.code, good.stderr]).toEqual([0, expect.not.stringContaining('site is down')]);
    expect(site.service.spec.UpdateConfig).toBeUndefined();
    expect(await site.shell.ok('service inspect --pretty shop_web')).not.toContain('stop-first');
    expect(await site.deploy('deaf', '--wait')).toMatchObject({ code: 1 });
    await site.shell.ok('stack rollback shop');
    await site.shell.ok('service update --update-delay 1s --image late:2 shop_web');
    await site.reach('completed', ...Array(count).fill('late:2'));
    expect(harm(site)).toEqual(unharmed);
  });

  const large = { ...unnamed, resources: { reservations: { memory: '5G' } } };
  /** Opens a site that reserves over half of a node, and leaves it `spare` nodes besides its own. */
  async function openLarge(settings: object, spare = 0) {
    const site = await openSite('good', { ...large, ...settings });
    const idle = site.world.agents.filter((host) => site.containers.every((one) => one.host !== host));
    for (const { name } of idle.slice(spare)) await site.run.set(name, 'pause');
    return site;
  }

  test('stops first, and says so, if its only node has no room for both, also in a rollback', async () => {
    const site = await openLarge({});
    const warned = { code: 0, stderr: expect.stringMatching(/site is down.*no node has room for both/) };
    expect(await site.deploy('good:2', '--wait')).toMatchObject(warned);
    await site.reach('completed', 'good:2');
    expect(await site.shell.run('stack rollback shop')).toMatchObject(warned);
    await site.reach('rollback_completed', 'good');
  });

  test.each([
    [{ replicas: 2, placement: { constraints: ['node.role==worker'], max_replicas_per_node: 1 } }, 2],
    [{ mode: 'global' }, 4],
  ])('and with %j stays up in a full cluster', async (settings, count) => {
    const site = await openLarge(settings);
    const { code, stderr } = await site.deploy('good:2', '--wait');
    expect([code, stderr]).toEqual([0, expect.not.stringMatching(/site is down|will wait/)]);
    await site.reach('completed', ...Array(count).fill('good:2'));
    expect(site.downMs).toBe(0);
  });

  test('waits for the room of a release that it withdraws, and stays up in a rollback', async () => {
    const site = await openLarge({}, 1);
    await site.begin('deaf');
    expect(await site.deploy('good:2', '--wait')).toMatchObject({ code: 0 });
    await site.shell.ok('stack rollback --to 1 shop');
    await site.reach('rollback_completed', 'good');
    expect(harm(site)).toEqual(unharmed);
  });

  test.each([
    [{ placement: { constraints: ['node.labels.none==true'] } }],
    [{ resources: { reservations: { memory: '500G' } } }],
    [{ update_config: { order: 'start-first' } }],
  ])('keeps its old task on a full node if the new one waits with %j', async (deploy) => {
    const site = await openLarge({});
    await site.begin('good:2', 4_000, { deploy });
    await site.reach('updating', 'good');
    expect(harm(site)).toEqual(unharmed);
  });

  test('stops first, without a warning, once the file says so', async () => {
    const site = await openSite('good', unnamed);
    const deploy = { update_config: { order: 'stop-first' } };
    await site.begin('good', 1_000, { deploy });
    expect(site.service.spec.UpdateConfig.Order).toBe('stop-first');
    expect((await site.deploy('late', '--wait', { deploy })).stderr).not.toContain('site is down');
    expect(site.downMs).toBeGreaterThan(0);
  });
});

describe("a release that changes its route's port", () => {
  const moved = { 'x-routes': ['a.test:3000,tls=off'] };
  const listPorts = ({ world, service }) =>
    listBackends(world.agents.at(-1).executor.networks.state.tasks.values())
      .filter(({ serviceId }) => serviceId === service.id)
      .map(({ ownPorts }) => ownPorts?.routes['a.test'].port ?? 'present');

  test('waits for the new port, while the old task is reached on its own, and so does the rollback', async () => {
    const site = await openSite('slow');
    await site.begin('slow:on-3000', 15_000, moved);
    expect(listPorts(site)).toEqual([80]);
    await site.reach('completed', 'slow:on-3000');
    expect(listPorts(site)).toEqual(['present']);
    await site.shell.ok('stack rollback -d shop');
    await site.world.pass(15_000);
    expect(listPorts(site)).toEqual([3000]);
    await site.reach('rollback_completed', 'slow');
    expect(harm(site)).toEqual(unharmed);
  });

  test('fails if the new port stays closed, and the old task serves on, also after a crash', async () => {
    const site = await openSite('good', { update_config: pausing });
    expect(await site.deploy('deaf', '--wait', moved)).toMatchObject({ code: 1 });
    await site.reach('paused', 'good');
    expect(harm(site)).toEqual(unharmed);
    const [old] = site.containers;
    old.host.executor.exit(old.id, 1);
    await site.world.pass(15_000);
    expect(listPorts(site)).toEqual([80]);
  });
});

describe('a rollback skips the releases that have never served', () => {
  test.each([
    [1, 'deaf:2'],
    [3, 'crashing'],
  ])('by itself, with %i replicas and %s as the second try', async (replicas, second) => {
    const site = await openSite('good', { replicas });
    await site.begin('deaf:1');
    const { code, stdout, stderr } = await site.deploy(second, '--wait');
    expect(code).toBe(1);
    expect(stdout + stderr).toContain('returns to revision 1, because no task of revision 2 has served');
    expect(stderr).toMatch(/rollback: update rolled back due to failure.*Error: service rolled back/s);
    expect(stderr).not.toContain('stack rollback');
    await site.shell.ok('stack rollback shop');
    await site.reach('rollback_completed', ...Array(replicas).fill('good'));
    expect(harm(site)).toEqual(unharmed);
  });

  test.each([
    ['service rollback shop_web', 'stderr', 'returns to revision 1, because no task of revisions 2 and 3 has served'],
    ['stack rollback shop', 'stdout', 'from deploy 4 to deploy 1'],
  ])('in "%s", and keeps who may enter', async (line, stream, said) => {
    const site = await openSite('good', { update_config: { order: 'stop-first', monitor: '3s' } });
    await site.shell.ok('update --task-history-limit 1');
    const keys = { 'x-routes': ['a.test:80,tls=off,allow=10.0.0.0/8'] };
    for (const image of ['crashing', 'deaf:1', 'deaf:2']) await site.begin(image, 9_000, keys);
    expect(await site.shell.run(line)).toMatchObject({
      code: 0,
      [stream]: expect.stringContaining(said),
    });
    await site.reach('rollback_completed', 'good');
    expect(site.service.spec.Labels['tscluster.routes']).toBe(keys['x-routes'][0]);
    await site.shell.ok('service rollback -d --to 3 shop_web');
    await site.reach('rollback_started', 'deaf:1');
  });

  test('and leaves the choice to the user if another service of the stack has served in one', async () => {
    const site = await openSite('good');
    for (const [at, image] of ['good', 'deaf:1', 'deaf:2'].entries())
      await site.begin(image, 10_000, { others: { worker: { image: `worker:${at}` } } });
    expect(await site.shell.run('stack rollback -d shop')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('deploy 3 has served only in part'),
    });
  });

  test('also a deploy that was overtaken before it served, which --to still reaches', async () => {
    const site = await openSite('good', { update_config: { order: 'stop-first', monitor: '3s' } });
    await site.begin('slow', 8_000);
    await site.begin('slow', 25_000, { deploy: { labels: ['a=b'] } });
    await site.shell.ok('stack rollback shop');
    await site.reach('rollback_completed', 'good');
    await site.shell.ok('stack rollback --to 2 shop');
    await site.reach('rollback_completed', 'slow');
  });

  test.each([
    ['stop-first', 'deaf:1'],
    ['start-first', 'good'],
  ])('with a volume only if the target still runs: %s ends on %s', async (order, image) => {
    const site = await openSite('good', { update_config: { ...startFirst, order } }, { volumes: ['data:/uploads'] });
    await site.begin('deaf:1', 9_000);
    await site.begin('crashing');
    await site.reach('rollback_completed', image);
  });
});

describe('a task that serves stays until its successor listens', () => {
  test.each([1, 3])('in a rollback of %i replicas', async (replicas) => {
    const site = await openSite('late:1', { replicas });
    await site.deploy('late:2', '--wait');
    expect(await site.shell.run('stack rollback shop')).toMatchObject({
      code: 0,
      stderr: expect.not.stringContaining('down'),
    });
    await site.reach('rollback_completed', ...Array(replicas).fill('late:1'));
    expect(harm(site)).toEqual(unharmed);
  });

  test('in a drain, which names the port', async () => {
    const site = await openSite('slow');
    const { stdout, stderr } = await site.shell.run(
      `node update --availability drain --detach=false ${site.containers[0].host.name}`,
    );
    expect(stdout + stderr).toMatch(
      /shop_web\.1 waits for a new task whose port 80 is closed.*\n.*may be switched off/,
    );
    expect(harm(site)).toEqual(unharmed);
  });

  test('in an eviction and in a rebalancing', async () => {
    const site = await openSite('late', { replicas: 2 });
    const [{ host: left }, { host: kept }] = site.containers;
    for (const { name } of site.world.agents)
      if (name !== kept.name) await site.run.set(name, name === left.name ? 'active' : 'pause');
    const listening = () => site.containers.filter(({ listens }) => listens);
    const reachHosts = (count: number) =>
      site.run.until('it has moved', () => {
        expect(listening().length).toBeGreaterThanOrEqual(2);
        return site.containers.length === 2 && new Set(listening().map(({ host }) => host)).size === count;
      });
    await site.shell.ok(`node update --label-add off=true ${left.name}`);
    await site.world.pass(2_500);
    expect(await site.shell.ok('service explain shop_web')).toContain('port 80 is closed');
    await reachHosts(1);
    await site.shell.ok(`node update --label-rm off ${left.name}`);
    await site.run.call('task.rebalance', { services: ['shop_web'], dryRun: false });
    await reachHosts(2);
    expect(harm(site)).toEqual(unharmed);
  });

  test('when bad releases meet a drain', async () => {
    const site = await openSite('slow');
    const [{ host }] = site.containers;
    await site.run.set(host.name, 'drain');
    for (const image of ['deaf:1', 'deaf:2']) await site.begin(image);
    await site.run.until('it has left', () => site.containers.every((one) => one.host !== host));
    await site.reach('rollback_completed', 'slow');
    expect(harm(site)).toEqual(unharmed);
  });

  test('also a new task in its monitor period, if the old one refuses', async () => {
    const site = await openSite('good', { update_config: { ...startFirst, monitor: '10s' } });
    await site.begin('deaf', 9_000, { deploy: { update_config: stopFirst } });
    await site.run.set(site.containers[0].host.name, 'pause');
    await site.begin('late', 9_000);
    site.downMs = 0;
    await site.run.set(site.containers.find(({ listens }) => listens).host.name, 'drain');
    await site.reach('completed', 'late');
    expect(site.downMs).toBe(0);
  });

  test('also if it opens its port only after the update has begun', async () => {
    const site = await openSite('deaf:1', { update_config: { ...startFirst, monitor: '8s' } });
    await site.begin('slow', 18_000);
    await site.begin('deaf:2');
    await site.reach('rollback_completed', 'slow');
  });

  test('but only until the deadline of a drain', async () => {
    const site = await openSite('slow', {}, { 'x-progress-deadline': '5s' });
    await site.shell.ok(`node update --availability drain --detach=false ${site.containers[0].host.name}`);
    expect(site.containers).toMatchObject([{ listens: false }]);
  });
});

test('a rebalancing whose new task does not listen in time names the port, and keeps the old one', async () => {
  const site = await openSite('slow', {}, { 'x-progress-deadline': '19s' });
  const others = site.world.agents.filter((host) => host !== site.containers[0].host);
  for (const { name } of others) await site.run.set(name, 'pause');
  await site.begin('slow', 23_000, { deploy: { replicas: 2 } });
  await site.run.set(others[0].name, 'active');
  expect(await site.shell.run('rebalance shop_web')).toMatchObject({
    code: 1,
    stdout: expect.stringContaining('waits for a new task whose port 80 is closed'),
    stderr: expect.stringContaining('port 80 is closed'),
  });
  expect(site.containers.filter(({ host }) => !others.includes(host))).toHaveLength(2);
});

test('a task that refuses holds up no drain', async () => {
  const site = await openSite('good', { update_config: stopFirst }, { 'x-progress-deadline': '1h' });
  await site.begin('deaf', 9_000);
  await site.shell.ok(`node update --availability drain --detach=false --timeout 1m ${site.containers[0].host.name}`);
  await site.reach('updating', 'deaf');
});

test.each([
  [{ update_config: { order: 'stop-first' } }, 'write deploy: { update_config: { order: start-first } }'],
  [{ rollback_config: { order: 'stop-first' } }, 'write deploy: { rollback_config: { order: start-first } }'],
  [{ resources: { reservations: { memory: '5G' } } }, 'no node has room for both'],
])('a rollback with %j stops first, and warns', async (settings, why) => {
  const site = await openSite('good:1', settings);
  await site.deploy('good:2', '--wait');
  await site.reach('completed', 'good:2');
  for (const host of site.world.agents) if (host !== site.containers[0].host) await site.run.set(host.name, 'pause');
  const { code, stderr } = await site.shell.run('stack rollback shop');
  expect([code, stderr.match(/its site is down.*/)?.[0]]).toEqual([0, expect.stringContaining(why)]);
  await site.reach('rollback_completed', 'good:1');
});

describe.each([[{}], [{ volumes: ['data:/uploads'] }]])('while a release with %j does not listen', (keys) => {
  test.each([
    ['deaf', 'paused', 'good'],
    ['slow', 'completed', 'slow'],
  ])('the old task comes back from a crash, and the update to %s goes on', async (image, state, last) => {
    const site = await openSite('good', { update_config: pausing }, keys);
    const [old] = site.containers;
    await site.begin(image);
    old.host.executor.exit(old.id, 1);
    await site.reach('updating', ...['good', image].sort());
    await site.world.pass(2_000);
    expect(await site.shell.ok('service explain shop_web')).toContain('port 80 is closed');
    site.downMs = 0;
    await site.reach(state, last);
    expect(site.downMs).toBe(0);
  });

  test('the old task outlasts a lost link', async () => {
    const site = await openSite('slow', {}, keys);
    const [old] = site.containers;
    await site.begin('deaf');
    site.world.network.cut(old.host.name);
    await site.world.pass(5_000);
    site.world.network.heal(old.host.name);
    await site.reach('rollback_completed', 'slow');
    expect([site.containers[0].id, site.downMs]).toEqual([old.id, 0]);
  });
});

test('a further attempt of an update owes the port too, also while the old task is away', async () => {
  const site = await openSite('good', { restart_policy: { delay: '15s' } });
  const [old] = site.containers;
  await site.run.set(old.host.name, 'pause');
  await site.begin('deaf');
  old.host.executor.exit(old.id, 1);
  site.containers[0].host.powerOff();
  await site.reach('rollback_completed', 'good');
});

test('a crash during a pause does not bring back a release that was overtaken', async () => {
  const site = await openSite('good:1', { update_config: { ...pausing, monitor: '20s' } });
  const [old] = site.containers;
  await site.begin('good:2');
  for (const { executor } of site.world.agents)
    executor.failImage('missing:latest', new ClusterError('not_found', 'No such image'));
  await site.begin('missing');
  await site.reach('paused', 'good:1');
  await site.world.pass(1_000);
  old.host.executor.exit(old.id, 1);
  await site.world.pass(10_000);
  expect(site.containers).toMatchObject([{ image: 'good:1' }]);
});

test('scaling down keeps the replica that serves', async () => {
  const site = await openSite('good', { replicas: 2, update_config: stopFirst });
  await site.begin('deaf', 9_000, { deploy: { replicas: 4 } });
  await site.reach('paused', 'deaf', 'deaf', 'deaf', 'good');
  await site.shell.ok('service scale -d shop_web=1');
  await site.reach('paused', 'good');
  expect(harm(site)).toEqual(unharmed);
});

test('a release that also scales down brings no removed replica back', async () => {
  const site = await openSite('good:1', { replicas: 4, update_config: { ...startFirst, parallelism: 0 } });
  await site.begin('good:2', 0, { deploy: { replicas: 1 } });
  await site.reach('completed', 'good:2');
});
