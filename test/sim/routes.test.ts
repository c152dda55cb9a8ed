/** Routes, tasks and proxy nodes change under faults. `Stops` checks that no routed task stops early. */
import { expect, test } from 'vitest';
import { routed } from '../../src/manager/certificates/testing/world.ts';
import type { NetworkState } from '../../src/model/networks/network.ts';
import { listSeeds } from '../support/tier.ts';
import { World, type WorldOptions } from './world.ts';

const rounds = 6;
const credentials = btoa('ann:pw');

function specOf(round: number) {
  const routes = ['a.test:80', 'a.test/admin:81,auth=staff', `r${round}.test:${8000 + round}`];
  return routed('site', routes.map((route) => `${route},tls=internal`).join(' '), {
    Mode: { Replicated: { Replicas: 4 - (round % 2) * 2 } },
  });
}

async function simulate(seed: number, spoil = (state: NetworkState) => state): Promise<void> {
  const chosen = new Set<string>();
  /** Sees every state that a node applies. */
  const sabotage: WorldOptions['sabotage'] = {
    network: (driver, host) => ({
      onProblems: (handle) => driver.onProblems(handle),
      destroy: () => driver.destroy(),
      apply(given) {
        const state = spoil(given);
        if (state.sites !== undefined && !chosen.has(host)) world.fail(`${host} has sites, and never was a proxy`);
        const site = state.sites?.get('a.test');
        if (site !== undefined && site.routes.find(({ path }) => path === '/admin')?.credentials !== credentials)
          world.fail(`${host} serves /admin without its password`);
        if (host === steady && hasKey && site?.pem === undefined) world.fail(`${host} has lost a site that stays`);
        hasKey ||= host === steady && site?.pem !== undefined;
        return driver.apply(state);
      },
    }),
  };
  const world = new World(seed, { sabotage });
  const [steady, ...others] = world.agents.map(({ name }) => name);
  let hasKey = false;
  const view = () => world.leader()?.process?.store.view;
  /** Repeats the call until a leader confirms it. */
  async function write(method: string, request: () => object): Promise<void> {
    let state = 'due';
    await world.until(() => {
      const backend = world.leader()?.process?.manager.backend;
      if (state === 'due' && backend !== undefined) {
        state = 'sent';
        backend.call(method, request()).then(
          () => (state = 'done'),
          () => {},
        );
        world.clock.timer(3_000, () => (state = state === 'done' ? state : 'due'));
      }
      return state === 'done' ? undefined : `${method} is not confirmed`;
    }, 120_000);
  }
  function choose(second: string): Promise<void> {
    chosen.add(steady).add(second);
    const nodes = others.flatMap((name) => (name === second ? [] : `node.id!=${name}`)).join();
    return write('cluster.update', () => {
      const { meta, spec } = view().cluster();
      return { version: meta.version, spec: { ...spec, Labels: { ...spec.Labels, 'tscluster.route-nodes': nodes } } };
    });
  }

  await world.script(async () => {
    await write('secret.create', () => ({ spec: { Name: 'staff', Labels: {}, Data: credentials } }));
    await write('service.create', () => ({ spec: specOf(0) }));
    await world.pass(5_000);
    world.faults.start();
    for (let round = 1; round <= rounds; round++) {
      await choose(others[round % 3]);
      await write('service.update', () => {
        const { id, meta } = view().serviceByName('site');
        return { id, version: meta.version, spec: specOf(round) };
      });
      await world.pass(6_000);
    }
    world.faults.stop();
    await world.until(() => (world.faults.none ? undefined : 'faults go on'), 60_000);
  });
  const keyOf = (host: string) =>
    expect.stringContaining(view().get('certificate', `internal:${host}`).issued.keyPem.trim());
  const last = `r${rounds}.test`;
  const expected = [
    ['a.test', [80, 81], keyOf('a.test')],
    [last, [8000 + rounds], keyOf(last)],
  ];
  for (const { name, executor } of world.agents) {
    const sites = [...(executor.networks.state.sites?.values() ?? [])].toSorted((a, b) => a.host.localeCompare(b.host));
    const held = sites.map(({ host, routes, pem }) => [host, routes.map(({ port }) => port), pem]);
    expect(held, name).toEqual([steady, others[rounds % 3]].includes(name) ? expected : []);
  }
  expect(world.stops.checked).toBeGreaterThan(0);
}

test.each(listSeeds(2, 4))('proxy nodes alone have sites, never lose one, and end with the last (seed %i)', (seed) =>
  simulate(seed),
);

test('a node that drops a route is found out', async () => {
  const spoil = (state: NetworkState) => ({
    ...state,
    sites: state.sites && new Map([...state.sites].map(([host, site]) => [host, { ...site, routes: [] }])),
  });
  await expect(simulate(1, spoil)).rejects.toThrow('without its password');
});
