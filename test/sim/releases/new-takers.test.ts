/** A deploy moves a route or a port to a new service, and fails or is rolled back. */
import { describe, expect, test } from 'vitest';
import { listAddresses } from '../../../src/model/releases/addresses.ts';
import { clusterRoutes } from '../../../src/model/routes/routing.ts';
import { afterMigration } from './migrated-stack.ts';
import { describeServer, Rig } from './rig.ts';

const open = 'a.test:80,tls=off';
const guarded = `${open},allow=10.0.0.0/8`;
const rollback = 'stack rollback shop';

/** Opens a stack in which `old` has `before`, and gives `after` to a new `web` in the file. */
async function move(before: object, after = before, old: object = {}): Promise<Rig> {
  const migrate = { image: 'once:1', restart: 'no' };
  const rig = await Rig.open({ migrate, old: describeServer('old:1', { ...old, ...before }) });
  rig.services.old = describeServer('old:1', old);
  rig.services.web = describeServer('web:2', { ...afterMigration, ...after });
  return rig;
}

/** Says who gets the requests for `a.test`, and who may send them. */
function describeSite(rig: Rig): string {
  const { service, route } = clusterRoutes(rig.store.view).find((one) => one.route.host === 'a.test') ?? {};
  return `${service?.spec.Name} ${route?.allow ?? 'open'}`;
}

/** Collects each state that `a.test` has from now on. */
function watchSite(rig: Rig): ReadonlySet<string> {
  const states = new Set([describeSite(rig)]);
  rig.store.subscribe(() => states.add(describeSite(rig)));
  return states;
}

const listBoth = (rig: Rig) => ['old', 'web'].map((key) => listAddresses(rig.getService(key).spec));

async function exit(code: number, command: ReturnType<Rig['run']>): Promise<string> {
  const result = await command;
  expect(result.code, result.text).toBe(code);
  return result.text;
}

describe('a rollback', () => {
  test('gives the route and the port back, and leaves the new service the rest', async () => {
    const ports = ['8080:80'];
    const rig = await move({ 'x-routes': [guarded], ports }, { 'x-routes': [guarded, 'b.test:80,tls=off'], ports });
    await exit(0, rig.deploy());
    const states = watchSite(rig);
    await exit(0, rig.run(rollback));
    expect([...states]).toEqual(['shop_web 10.0.0.0/8', 'shop_old 10.0.0.0/8']);
    expect(listBoth(rig)).toEqual([['a.test', 'tcp/8080'], ['b.test']]);
    expect(await rig.read('stack history shop')).not.toContain('by hand');
    expect(await exit(0, rig.run('stack rollback --to 1 shop'))).toContain('changes nothing');
    await exit(0, rig.deploy());
    expect(listBoth(rig)).toEqual([[], ['a.test', 'b.test', 'tcp/8080']]);
  });

  test('starts no new service whose migration has failed', async () => {
    const rig = await move({ 'x-routes': [open], ports: ['8080:80'] });
    await exit(1, rig.deploy({ migrate: 'bad:2' }));
    expect(describeSite(rig)).toBe('shop_old open');
    await exit(0, rig.run(rollback));
    await rig.world.pass(30_000);
    expect([listBoth(rig), rig.listRunning()]).toEqual([[['a.test', 'tcp/8080'], []], ['old:1']]);
  });

  test.each([
    [{ ports: ['443:443'] }, { 'x-routes': [open] }, 'tcp/443'],
    [{ 'x-routes': [open] }, { ports: ['443:443'] }, 'a.test'],
  ])('gives %j back in place of %j', async (before, after, address) => {
    const rig = await move(before, after);
    await exit(0, rig.deploy());
    await exit(0, rig.run(rollback));
    expect(listBoth(rig)).toEqual([[address], []]);
  });

  test('gives nothing back to a service that was stopped since', async () => {
    const rig = await move({ 'x-routes': [open] });
    await exit(0, rig.deploy({ old: 'old:2' }));
    await exit(0, rig.run('service stop shop_old'));
    await exit(0, rig.run(rollback));
    expect(listBoth(rig)).toEqual([[], ['a.test']]);
  });

  test('over a failed deploy keeps the rules that the route has got there', async () => {
    const rig = await move({ 'x-routes': [open] }, { 'x-routes': [guarded], depends_on: undefined });
    await exit(1, rig.deploy({ web: 'absent:2' }));
    await exit(1, rig.deploy({ web: 'absent:3' }));
    await exit(0, rig.run('stack rollback --to 1 shop'));
    expect(describeSite(rig)).toBe('shop_old 10.0.0.0/8');
  });

  test.each([
    [guarded, 'shop_old 10.0.0.0/8'],
    [open, 'shop_web 10.0.0.0/8'],
  ])('on failure takes the route from a crashing service unless that opens it (%s)', async (before, site) => {
    const rig = await move({ 'x-routes': [before] }, { 'x-routes': [guarded] });
    const text = await exit(1, rig.deploy({ web: 'bad:2' }, '--rollback-on-failure'));
    expect(describeSite(rig), text).toBe(site);
    expect(text.includes('has rolled back shop_old\n'), text).toBe(before === guarded);
  });
});

test.each([
  ['only loses the route', 'old:1', {}],
  ['has new code', 'old:2', {}],
  ['has new code that waits too', 'old:2', afterMigration],
])('a service that %s serves it until the migration of the new one has passed', async (_, old, keys) => {
  const rig = await move({ 'x-routes': [open] }, { 'x-routes': [guarded] }, keys);
  const states = watchSite(rig);
  for (const migrate of ['bad:2', 'bad:3']) await exit(1, rig.deploy({ migrate, old }));
  expect([[...states], rig.listRunning()]).toEqual([['shop_old open', 'shop_old 10.0.0.0/8'], ['old:1']]);
  await exit(0, rig.deploy({ migrate: 'once:4' }));
  expect([describeSite(rig), rig.listRunning()]).toEqual(['shop_web 10.0.0.0/8', [old, 'web:2']]);
});

test('a service that has taken the route keeps it in its own rollback, until the stack goes back', async () => {
  const describeTaker = (keys: object = {}) =>
    describeServer('web:1', { ...afterMigration, ...keys }, { failure_action: 'rollback' });
  const old = describeServer('old:1', { ...afterMigration, 'x-routes': [guarded] });
  const rig = await Rig.open({ migrate: { image: 'once:1', restart: 'no' }, old, web: describeTaker() });
  rig.services.old = describeServer('old:1', afterMigration);
  rig.services.web = describeTaker({ 'x-routes': [open, 'b.test:80,tls=off'] });
  await exit(1, rig.deploy({ migrate: 'once:2', old: 'old:2', web: 'bad:2' }));
  expect([describeSite(rig), listBoth(rig)]).toEqual(['shop_web 10.0.0.0/8', [[], ['a.test']]]);
  expect(rig.listRunning()).toEqual(['old:2', 'web:1']);
  await exit(0, rig.run(rollback));
  expect([describeSite(rig), listBoth(rig)]).toEqual(['shop_old 10.0.0.0/8', [['a.test'], []]]);
});
