/** A rollback leaves no route or port unserved that a removed service had in its target. */
import { expect, test } from 'vitest';
import { listAddresses } from '../../../src/model/releases/addresses.ts';
import { describeServer, Rig } from './rig.ts';

const route = (path = '') => ({ host: 'shop.test', port: 80, tls: 'off', ...(path && { path }) });
const listOf = (rig: Rig, key: string) => listAddresses(rig.getService(key).spec);

/** Gives the site's route to a service with a notice, and ships release 2 when the site opens. */
async function closeAndOpen(): Promise<Rig> {
  const rig = await Rig.open({
    web: describeServer('web:1', { 'x-routes': [route()] }),
    api: describeServer('api:1', { 'x-routes': [route('/api')] }),
    notice: describeServer('notice:1'),
  });
  const setRoutes = (routes: Record<string, object[]>) => {
    for (const [key, service] of Object.entries(rig.services)) service['x-routes'] = routes[key] ?? [];
  };
  setRoutes({ notice: [route()] });
  await rig.deploy();
  setRoutes({ web: [route()], api: [route('/api')] });
  await rig.deploy({ web: 'web:2', api: 'api:2' });
  return rig;
}

test('after a maintenance page, the site stays open', async () => {
  const rig = await closeAndOpen();
  await rig.run('service rm shop_notice');
  for (const line of ['stack rollback shop', 'stack rollback --to 2 shop']) {
    const { code, text } = await rig.run(line);
    expect([code, rig.listRunning()], text).toEqual([0, ['api:1', 'web:1']]);
    expect([listOf(rig, 'web'), listOf(rig, 'api')]).toEqual([['shop.test'], ['shop.test/api']]);
    expect(text).toContain('Not undone: shop_web keeps shop.test, because a service of deploy 2 was removed');
  }
  expect((await rig.run('stack rollback shop')).text).toContain('to deploy 1');
});

test('a maintenance page that still exists gets its route back', async () => {
  const rig = await closeAndOpen();
  expect((await rig.run('stack rollback shop')).code).toBe(0);
  expect(['web', 'api', 'notice'].map((key) => listOf(rig, key))).toEqual([[], [], ['shop.test']]);
});

test.each([
  ['this release', ['shop.test', 'tcp/8080']],
  ['0.9.0, which does not say what it had', ['shop.test', 'admin.test', 'tcp/8080', 'tcp/9090']],
])('the heir of a service that was pruned under %s keeps what that has served', async (release, kept) => {
  const rig = await Rig.open({
    old: describeServer('old:1', { 'x-routes': [route()], ports: ['8080:80'] }),
    site: describeServer('site:1'),
  });
  delete rig.services.old;
  const routes = [route(), { ...route(), host: 'admin.test' }];
  Object.assign(rig.services.site, { 'x-routes': routes, ports: ['8080:80', '9090:80'] });
  expect((await rig.deploy({ site: 'site:2' }, '--prune')).code).toBe(0);
  if (release.startsWith('0.9.0')) {
    const { stackHistory: history, ...site } = rig.getService('site');
    const removed = history.removed.map(({ served: _, ...rest }) => rest);
    rig.world.run(rig.store.transact((tx) => tx.update('service', { ...site, stackHistory: { ...history, removed } })));
    await rig.settle();
  }
  const { code, text } = await rig.run('stack rollback shop');
  expect([code, rig.listRunning(), listOf(rig, 'site')], text).toEqual([0, ['site:1'], kept]);
});

test.each([
  ['works', 'web:2', [[], ['shop.test']]],
  ['rolls back later', 'late:2', [['shop.test'], []]],
])('a route whose taker rolls back by itself has one service if its giver %s', async (_, web, expected) => {
  const rig = await Rig.open({
    web: describeServer('web:1', { 'x-routes': [route()] }, { failure_action: 'rollback', monitor: '10s' }),
    api: describeServer('api:1', {}, { failure_action: 'rollback' }),
  });
  rig.exits.late = [7_000, 1];
  [rig.services.web['x-routes'], rig.services.api['x-routes']] = [[], [route()]];
  const { code, text } = await rig.deploy({ web, api: 'bad:2' });
  expect([code, rig.getService('api').updateStatus.cause], text).toEqual([1, expect.stringContaining('taken from')]);
  expect([listOf(rig, 'web'), listOf(rig, 'api')]).toEqual(expected);
});
