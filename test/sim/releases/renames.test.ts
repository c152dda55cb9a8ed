/** `--prune` removes a service whose route the file gives to another. */
import { expect, test } from 'vitest';
import { clusterRoutes } from '../../../src/model/routes/routing.ts';
import { afterMigration } from './migrated-stack.ts';
import { describeServer, healthy, Rig } from './rig.ts';

const routed = { 'x-routes': ['a.test:80,tls=off'] };
const migrate = () => ({ image: 'once:1', restart: 'no' });

function prune(rig: Rig, services: Record<string, object>): ReturnType<Rig['run']> {
  delete rig.services.old;
  Object.assign(rig.services, services);
  return rig.deploy({}, '--wait --prune');
}

/** Lists what runs in the service that gets the requests for `a.test`. */
function listAnswering(rig: Rig): readonly string[] {
  const { service } = clusterRoutes(rig.store.view).find(({ route }) => route.host === 'a.test') ?? {};
  return service === undefined ? [] : rig.listRunning(service.spec.Name.replace('shop_', ''));
}

async function expectRefused(rig: Rig, services: Record<string, object>): Promise<string> {
  const listSpecs = () => [...rig.store.view.list('service')].map(({ spec }) => spec);
  const before = listSpecs();
  const { code, text } = await prune(rig, services);
  expect([code, text]).toEqual([1, expect.stringContaining('a.test would be down from the removal of shop_old')]);
  expect([listSpecs(), listAnswering(rig)]).toEqual([before, ['old:1']]);
  return text;
}

test('a rename is refused, also behind a migration, and its two steps keep the site up', async () => {
  const rig = await Rig.open({ migrate: migrate(), old: describeServer('old:1', routed) });
  expect(await expectRefused(rig, { web: describeServer('web:1', routed) })).toMatch(/\n +1\. .*\n +2\. /);
  await expectRefused(rig, { web: describeServer('web:1', { ...routed, ...afterMigration }) });
  let isDown = false;
  rig.store.subscribe(() => (isDown ||= listAnswering(rig).length === 0));
  for (const [ofOld, ofWeb] of [
    [routed, {}],
    [{}, routed],
  ]) {
    rig.services.old = describeServer('old:1', ofOld);
    rig.services.web = describeServer('web:1', { ...ofWeb, ...afterMigration });
    expect(await rig.deploy()).toMatchObject({ code: 0 });
  }
  expect(await prune(rig, {})).toMatchObject({ code: 0 });
  expect([isDown, rig.listRunning()]).toEqual([false, ['web:1']]);
});

test('a site with a volume is renamed after the stop that its refusal names', async () => {
  const keys = { ...routed, volumes: ['data:/uploads'] };
  const rig = await Rig.open({ old: describeServer('old:1', keys) }, 0, 1, { volumes: { data: {} } });
  const text = await expectRefused(rig, { web: describeServer('old:2', keys) });
  expect(text).not.toContain('Keep both');
  expect(await rig.run(/"tscluster (service stop \w+)"/.exec(text)[1])).toMatchObject({ code: 0 });
  expect(await prune(rig, {})).toMatchObject({ code: 0 });
  expect(listAnswering(rig)).toEqual(['old:2']);
});

test('an heir that runs takes the route, unless its write would wait', async () => {
  const needsDb = { depends_on: { db: healthy } };
  const rig = await Rig.open({
    migrate: migrate(),
    db: describeServer('pg:1'),
    old: describeServer('old:1', routed),
    web: describeServer('web:1', needsDb),
  });
  await expectRefused(rig, { web: describeServer('web:2', { ...routed, ...afterMigration }) });
  await expectRefused(rig, { db: describeServer('pg:2'), web: describeServer('web:2', { ...routed, ...needsDb }) });
  expect(await prune(rig, { db: describeServer('pg:1') })).toMatchObject({ code: 0 });
  expect(listAnswering(rig)).toEqual(['web:2']);
});

test.each([
  ['without an heir', { 'x-routes': ['b.test:80,tls=off'] }],
  ['for a redirect', { 'x-routes': ['host=a.test,redirect=b.test,tls=off'] }],
])('a site is pruned %s', async (_, keys) => {
  const rig = await Rig.open({ old: describeServer('old:1', routed) });
  expect(await prune(rig, { web: describeServer('web:1', keys) })).toMatchObject({ code: 0 });
});

test('a site that only crashes is renamed', async () => {
  const rig = await Rig.open({ old: describeServer('old:1', routed, { order: 'stop-first' }) });
  expect(await rig.deploy({ old: 'bad:2' })).toMatchObject({ code: 1 });
  expect(await prune(rig, { web: describeServer('web:1', routed) })).toMatchObject({ code: 0 });
});
