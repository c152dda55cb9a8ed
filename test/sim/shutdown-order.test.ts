/** The order of a host's shutdown, judged by the signals that containers get and by what other nodes route to. */
import { expect, test } from 'vitest';
import { SmallCluster } from './everyday/cluster.ts';

const on = (host: string) => ({ placement: { constraints: [`node.hostname==${host}`] } });
const needs = (key: string) => ({ [key]: { condition: 'service_started' } });
const db = { image: 'db:1', volumes: ['data:/data'] };
const worker = { image: 'worker:1', depends_on: needs('db'), stop_grace_period: '30m' };
const site = { image: 'site:1', depends_on: needs('db'), ports: ['8000:80'] };

/** Deploys the services on a3, unless they name another host. Each worker's job lasts until `finishJob`. */
async function deployOnOneHost(services: object) {
  const cluster = await SmallCluster.make(3);
  const { world } = cluster;
  const host = cluster.host('a3');
  const deploy = (all: object, flags = '') =>
    cluster.sh(
      `stack deploy --resolve-image never ${flags}-c - app`,
      JSON.stringify({ services: all, volumes: { data: {} } }),
    );
  const others = cluster.activeNodes.filter((name) => name !== 'a3');
  for (const name of others) await cluster.sh(`node update --availability pause ${name}`);
  await cluster.sh('update --rebalance off');
  await deploy(services, '-d ');
  await world.pass(8_000);
  for (const name of others) await cluster.sh(`node update --availability active ${name}`);
  await cluster.until('all run', () => cluster.containers.length === Object.keys(services).length);
  await world.pass(2_000);
  const here = cluster.containers.filter((one) => one.host === 'a3');
  const idOf = (key: string) => here.find(({ serviceName }) => serviceName === `app_${key}`).id;
  const keyOf = ({ serviceName }) => serviceName.slice('app_'.length);
  host.executor.trap(idOf('worker'), () => {});
  const order: string[] = [];
  const noteSignals = () => {
    for (const task of here)
      if (host.executor.signals(task.id) > 0 && !order.includes(keyOf(task))) order.push(keyOf(task));
  };
  return {
    cluster,
    world,
    host,
    deploy,
    idOf,
    listSignalled: () => here.filter(({ id }) => host.executor.signals(id) > 0).map(keyOf),
    isBackendAt: (name: string, key: string) => cluster.host(name).executor.networks.state.tasks.get(idOf(key))?.active,
    listHosts: (key: string) => cluster.containers.filter((one) => keyOf(one) === key).map((one) => one.host),
    /** Returns the order of all signals. `watch` runs after each step. */
    async finishJob(watch = () => {}) {
      noteSignals();
      host.executor.exit(idOf('worker'), 0);
      await world.until(() => (noteSignals(), watch(), host.alive ? 'the host is on' : undefined), 120_000);
      return order;
    },
  };
}

test('a pinned site and its database serve while a worker finishes, and each then loses its traffic first', async () => {
  const run = await deployOnOneHost({ db, worker, site: { ...site, deploy: on('a3') } });
  run.world.run(run.host.shutDown());
  await run.world.pass(35_000);
  expect(run.listSignalled()).toEqual(['worker']);
  expect([run.isBackendAt('a2', 'site'), run.isBackendAt('a3', 'db')]).toEqual([true, true]);
  const order = await run.finishJob(() => {
    if (run.listSignalled().includes('site')) expect(run.isBackendAt('a2', 'site')).toBeFalsy();
    if (run.listHosts('site').length > 0) expect(run.isBackendAt('a3', 'db')).toBe(true);
  });
  expect(order).toEqual(['worker', 'site', 'db']);
  run.host.start();
  await run.cluster.until('all run again', () => run.cluster.containers.length === 3);
  expect(run.listHosts('db')).toEqual(['a3']);
});

test('a site that can move serves elsewhere while its database waits for a worker', async () => {
  const run = await deployOnOneHost({ db, worker, site });
  run.world.run(run.host.shutDown());
  await run.world.pass(8_000);
  expect(run.listSignalled()).toEqual(['site', 'worker']);
  expect(run.listHosts('site')).toEqual([expect.not.stringMatching('a3')]);
  const [{ host }] = run.cluster.containers.filter(({ serviceName }) => serviceName === 'app_site');
  expect(run.isBackendAt(host, 'db')).toBe(true);
});

test('a site that has no room elsewhere stays', async () => {
  const run = await deployOnOneHost({ db, worker, site });
  for (const name of run.cluster.activeNodes)
    if (name !== 'a3') await run.cluster.sh(`node update --availability pause ${name}`);
  run.world.run(run.host.shutDown());
  await run.world.pass(10_000);
  expect(run.listSignalled()).toEqual(['worker']);
});

test('without a manager, a node knows a dependency that another host has gained since its tasks started', async () => {
  const remote = { image: 'remote:1', deploy: on('a2') };
  // By its longer grace period alone, the cache would stop first.
  const cache = { image: 'cache:1', stop_grace_period: '10m' };
  const services = {
    cache,
    remote,
    worker: { ...worker, depends_on: needs('remote'), stop_grace_period: '5m', deploy: on('a3') },
  };
  const run = await deployOnOneHost(services);
  await run.deploy({ ...services, remote: { ...remote, depends_on: needs('cache') } });
  await run.world.pass(1_000);
  run.world.managers[0].crash();
  run.host.crash();
  run.host.start();
  run.world.run(run.host.shutDown());
  await run.world.pass(10_000);
  expect(run.listSignalled()).toEqual(['worker']);
  expect(await run.finishJob()).toEqual(['worker', 'cache']);
});

test('a plain list orders the shutdown, also one that a deploy has added since, and in a circle', async () => {
  // By their longer grace periods alone, the cache and the queue would stop first.
  const slow = { image: 'cache:1', stop_grace_period: '10m' };
  const services = { cache: slow, queue: slow, worker: { image: 'worker:1', stop_grace_period: '5m' } };
  const run = await deployOnOneHost(services);
  await run.deploy({
    cache: { ...slow, depends_on: ['queue'] },
    queue: { ...slow, depends_on: ['cache'] },
    worker: { ...services.worker, depends_on: ['queue', 'absent'] },
  });
  run.world.run(run.host.shutDown());
  await run.world.pass(10_000);
  expect(run.listSignalled()).toEqual(['worker']);
  expect((await run.finishJob()).toSorted()).toEqual(['cache', 'queue', 'worker']);
});

test('an exclusive database keeps its lease while it waits. Without managers it is halted, and does not fail', async () => {
  const run = await deployOnOneHost({ db: { ...db, 'x-exclusive': true }, worker });
  run.world.run(run.host.shutDown());
  await run.world.pass(35_000);
  expect(run.listSignalled()).toEqual(['worker']);
  run.world.managers[0].crash();
  await run.world.pass(25_000);
  expect(run.listSignalled()).toEqual(['db', 'worker']);
  await run.finishJob();
  run.world.run(run.world.managers[0].start());
  run.host.start();
  await run.world.until(() => (run.host.executor.isRunning(run.idOf('db')) ? undefined : 'its task is gone'), 90_000);
});

test('a new leader keeps the waiting tasks in service', async () => {
  const run = await deployOnOneHost({ db, worker, site: { ...site, deploy: on('a3') } });
  run.world.run(run.host.shutDown());
  await run.world.pass(10_000);
  run.world.managers[0].crash();
  run.world.run(run.world.managers[0].start());
  await run.world.pass(35_000);
  expect([run.listSignalled(), run.isBackendAt('a2', 'site')]).toEqual([['worker'], true]);
  expect(await run.finishJob()).toEqual(['worker', 'site', 'db']);
});
