/** Certificates are ordered while leaders die in the middle of a request, and answers get lost. */
import { expect, test } from 'vitest';
import { sleep } from '../../src/lib/clock.ts';
import { between, seededRandom } from '../../src/lib/random.ts';
import { FakeCa, fakeDirectory } from '../../src/manager/certificates/testing/fake-ca.ts';
import { routed, thumbprintFor } from '../../src/manager/certificates/testing/world.ts';
import { routingOf } from '../../src/model/routes/routing.ts';
import { isTrusted } from '../../src/pki/facts.ts';
import { listSeeds } from '../support/tier.ts';
import { World } from './world.ts';

const hosts = ['a.test', 'b.test', 'c.test', 'd.test'];
const routes = [...hosts.map((host) => `${host}:80`), 'wrong.test:80', 'inner.test:80,tls=internal'].join(' ');

/** Fails the run when a stored certificate, the root or the account's key is lost or replaced. */
function watchKeys(world: World): () => void {
  const first = new Map<string, { key: string; version: number }>();
  return () => {
    for (const view of world.managers.flatMap(({ process }) => process?.store.view ?? [])) {
      const keyOf = (id: string) =>
        (view.get('certificate', id)?.issued ?? view.get('certificate', id)?.account)?.keyPem;
      for (const { id, meta } of view.list('certificate'))
        if (!first.has(id) && keyOf(id) !== undefined) first.set(id, { key: keyOf(id), version: meta.version });
      for (const [id, { key, version }] of first)
        if (view.version >= version && keyOf(id) !== key) world.fail(`the key of ${id} has changed`);
    }
  };
}

test.each(listSeeds(2, 4))('each host gets exactly one certificate (seed %i)', async (seed) => {
  const world = new World(seed);
  const random = seededRandom(seed);
  // Proxies keep what they were told last.
  const told = new Map<string, string>();
  const ca = new FakeCa(world.clock, (host) => {
    for (const { process } of world.managers)
      told.set(host, (process && thumbprintFor(process.store.view, host)) ?? told.get(host));
    return told.get(host);
  });
  ca.elsewhere.add('wrong.test');
  const left = { crashes: 6, losses: 3 };
  for (const manager of world.managers) {
    manager.internet = (clock) => ({
      addresses: (host) => ca.addresses(host),
      async send(request) {
        await sleep(clock, between(random, 1, 100));
        const answer = await ca.send(request);
        const luck = /\/(register|new|challenge|finalize|chain)/.test(request.url) ? between(random, 0, 3) : -1;
        if (luck === 0 && left.crashes-- > 0) {
          world.clock.timer(between(random, 0, 150), () => {
            if (manager.process === undefined) return;
            manager.crash();
            world.run(manager.start());
          });
        }
        await sleep(clock, between(random, 1, 100));
        if (luck === 1 && left.losses-- > 0) throw new Error('the transfer broke off');
        return answer;
      },
    });
  }
  const view = () => world.leader()?.process?.store.view;
  await world.script(async () => {
    const { backend } = world.leader().process.manager;
    const { meta, spec } = view().cluster();
    await world.clock.settle(
      backend.call('cluster.update', {
        version: meta.version,
        spec: { ...spec, Labels: { ...spec.Labels, 'tscluster.acme-directory': fakeDirectory } },
      }),
    );
    await world.clock.settle(backend.call('service.create', { spec: routed('site', routes) }));
    const check = watchKeys(world);
    const faultsEnd = world.clock.monotonic() + 25_000;
    world.faults.start();
    await world.until(() => (check(), world.clock.monotonic() < faultsEnd ? 'faults go on' : undefined), 60_000);
    world.faults.stop();
    world.network.healAll();
    const isDone = () =>
      world.faults.none &&
      view() !== undefined &&
      routingOf(view()).certificates.size === hosts.length + 1 &&
      view().get('certificate', 'auto:wrong.test').unreached?.reason !== undefined;
    await world.until(() => (check(), isDone() ? undefined : 'certificates are missing'), 300_000);
  });
  const { certificates } = routingOf(view());
  for (const host of hosts)
    expect(ca.issuedFor(host).map(({ chainPem }) => chainPem)).toEqual([certificates.get(host).chainPem]);
  expect(ca.orders.filter(({ status }) => status === 'invalid')).toEqual([]);
  expect(view().get('certificate', 'account').account.orderTimes.length).toBeGreaterThanOrEqual(ca.orders.length);
  expect(
    isTrusted(
      certificates.get('inner.test').chainPem,
      view().get('certificate', 'root').issued.chainPem,
      world.clock.now(),
    ),
  ).toBe(true);
  expect(left.crashes).toBeLessThan(6);
});
