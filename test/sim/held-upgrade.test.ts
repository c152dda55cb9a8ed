/**
 * What earlier releases hold becomes the running spec and a waiting one. The tests turn today's
 * records into those of such a release. `test/e2e/further/held-upgrade.test.ts` runs the real ones.
 */
import { describe, expect, test, vi } from 'vitest';
import { migrationCount } from '../../src/manager/legacy/migrate.ts';
import type { Transaction } from '../../src/manager/store/port.ts';
import { MemoryStore } from '../../src/manager/store/store.ts';
import { keepRevision } from '../../src/manager/writes/revisions.ts';
import { revisionsOf } from '../../src/model/releases/revisions.ts';
import { respecced } from '../../src/model/releases/update.ts';
import { withVersions } from '../../src/model/services/file-versions.ts';
import { isUnreleased } from '../../src/model/services/next-spec.ts';
import { putDependenciesFirst } from '../../src/releases/dependencies.ts';
import { addRotation } from '../../src/releases/rotation.ts';
import { completed, describeServer, describeShop, healthy, Rig } from './releases/rig.ts';
import * as waitingWrites from './waiting-writes.ts';

const { checkWaitingWrites } = waitingWrites;

type Edit = (tx: Transaction) => void;

/** The `convertedUpTo` that each leader of 0.9.0 stores, also after a later one has led. */
const heldCount = 2;
const firstRelease = ['api:1', 'pg:1', 'web:1'];
const secondRelease = { migrate: 'once:2', api: 'api:2', web: 'web:2' };

/** Writes each waiting spec at once and holds it, as the releases from 0.6.0 to 0.9.0 do. */
function storeHolds(tx: Transaction, lists: Record<string, object> = {}): void {
  for (const { next, ...service } of putDependenciesFirst(tx, [...tx.list('service')])) {
    const spec = next?.spec ?? (next?.rotation && withVersions(service.spec, [next.rotation]));
    if (next !== undefined && spec === undefined) tx.update('service', service);
    if (spec === undefined) continue;
    keepRevision(tx, service);
    const draft = respecced(service, spec, next.at);
    const { revision, specVersion, deployed } = draft;
    const runs = service.stopped ? undefined : (service.revision ?? 1);
    tx.update('service', {
      ...draft,
      hold: { revision, specVersion, runs, ignored: [], undone: [], ...lists[spec.Name] },
      rotations: next.rotation ? addRotation(service, next.rotation) : service.rotations,
      deployed: next.records.step ? { ...deployed, After: { Revision: revision, Mode: spec.Mode } } : deployed,
      deployPoints: service.deployPoints.map(({ isWaiting, ...one }) => (isWaiting ? { ...one, revision } : one)),
    });
  }
}

function changeService(tx: Transaction, key: string, change: object): void {
  tx.update('service', { ...tx.serviceByName(`shop_${key}`), ...change });
}

/** Stores what an earlier leader would leave, and lets today's take over before any loop sees it. */
async function upgrade(rig: Rig, edit: Edit = storeHolds, convertedUpTo = heldCount): Promise<void> {
  // An earlier release writes each spec before its turn, so that one commit is not judged.
  const check = vi.spyOn(waitingWrites, 'checkWaitingWrites').mockImplementation((world, events, view) => {
    if (events.some(({ table, after }) => table === 'cluster' && after.convertedUpTo === convertedUpTo))
      check.mockRestore();
    else checkWaitingWrites(world, events, view);
  });
  const spy = vi.spyOn(MemoryStore.prototype, 'transact').mockImplementationOnce(function (this: MemoryStore) {
    spy.mockRestore();
    return this.transact((tx) => {
      edit(tx);
      const kinds = tx.cluster().kinds?.filter((kind) => kind !== 'waiting updates');
      tx.update('cluster', { ...tx.cluster(), kinds, convertedUpTo });
    });
  });
  await rig.changeLeader();
  await rig.settle();
}

function listContainers(rig: Rig): readonly string[] {
  return rig.world.agents.flatMap(({ executor }) => executor.running()).sort();
}

function listStarts(rig: Rig, since: number): readonly string[] {
  return rig.transcript.slice(since).flatMap((line) => / starts (\S+)/.exec(line)?.[1] ?? []);
}

/** Upgrades, and checks that no container starts or ends for a minute. */
async function upgradeQuietly(rig: Rig, edit?: Edit, convertedUpTo?: number): Promise<void> {
  const [before, since] = [listContainers(rig), rig.transcript.length];
  await upgrade(rig, edit, convertedUpTo);
  await rig.world.pass(60_000);
  expect([listContainers(rig), listStarts(rig, since)]).toEqual([before, []]);
}

async function ok(rig: Rig, line: string, stdin?: string): Promise<readonly string[]> {
  const { code, text, started } = await rig.run(line, stdin);
  expect(code, `${line}: ${text}`).toBe(0);
  return started;
}

async function openFailed(services = describeShop({}, true), change = (_: Rig) => {}): Promise<Rig> {
  const rig = await Rig.open(services);
  change(rig);
  expect(await rig.deploy({ ...secondRelease, migrate: 'bad:2' })).toMatchObject({ code: 1 });
  return rig;
}

/** Lets the failed migration pass, by hand. */
async function passMigration(rig: Rig): Promise<void> {
  rig.exits.bad = [500, 0];
  await ok(rig, 'service restart shop_migrate');
  await rig.world.pass(30_000);
}

const readHistory = (rig: Rig) => rig.read('stack history --format {{.Outcome}} shop');

describe('a release whose migration has failed', () => {
  test('stays out when that passes later, blocks nothing, and ships with the next deploy', async () => {
    const rig = await openFailed();
    await upgradeQuietly(rig);
    expect(await ok(rig, 'secret update shop_pw -', 'second')).toEqual(['api:1', 'web:1']);
    expect(await ok(rig, 'service restart shop_web')).toEqual(['web:1']);
    await passMigration(rig);
    expect([...rig.listServing('api'), ...rig.listServing('web')]).toEqual(['api:1 second', 'web:1 second']);
    expect(await readHistory(rig)).toMatch(/^failed.*\nworked/);
    expect(await rig.deploy(secondRelease)).toMatchObject({ code: 0, started: ['api:2', 'once:2', 'web:2'] });
    expect(await ok(rig, 'stack rollback shop')).toEqual(['api:1', 'web:1']);
  });

  test('is rolled back without a start, and a return to its deploy does not ship it', async () => {
    const rig = await openFailed();
    await upgradeQuietly(rig);
    expect(await ok(rig, 'stack rollback shop')).toEqual([]);
    await rig.run('stack rollback --to 2 shop');
    expect(rig.listRunning()).toEqual(firstRelease);
  });

  test('keeps the routes and ports that were in force, and the size that runs', async () => {
    const services = describeShop({}, true);
    Object.assign(services.api, { ports: ['8080:80'], 'x-routes': ['old.test:80,tls=off'] });
    const rig = await openFailed(services, () => {
      Object.assign(services.api, { ports: ['8081:80'], 'x-routes': ['new.test:80,tls=off'] });
      services.api.deploy.replicas = 3;
    });
    await upgrade(rig);
    const { spec, endpoint } = rig.getService('api');
    expect([spec.Labels['tscluster.routes'], endpoint.ports[0].PublishedPort]).toEqual([
      expect.stringMatching(/^new.test/),
      8081,
    ]);
    expect(rig.listRunning()).toEqual(firstRelease);
    await ok(rig, 'stack rollback shop');
    expect([rig.getService('api').endpoint.ports[0].PublishedPort, rig.listRunning()]).toEqual([8080, firstRelease]);
  });

  test('starts neither its new service nor any version of its job', async () => {
    const services = describeShop({}, true);
    const job = { restart: 'no', deploy: { mode: 'replicated-job' }, depends_on: { api: healthy } };
    services.cleanup = { ...job, image: 'once:11' };
    const rig = await openFailed(services, () => {
      services.added = describeServer('added:2', { depends_on: { migrate: completed } });
      services.cleanup.image = 'once:12';
    });
    await upgradeQuietly(rig);
    const since = rig.transcript.length;
    await passMigration(rig);
    expect(listStarts(rig, since)).toEqual(['bad:2']);
    const { code, started } = await rig.deploy(secondRelease);
    expect([code, started]).toEqual([0, ['added:2', 'api:2', 'once:12', 'once:2', 'web:2']]);
  });

  test('does not resume the paused update that it has overtaken', async () => {
    const rig = await Rig.open(describeShop({}, true));
    expect(await rig.deploy({ api: 'absent:2' })).toMatchObject({ code: 1 });
    expect(await rig.deploy({ migrate: 'bad:3', api: 'api:3' })).toMatchObject({ code: 1 });
    await upgradeQuietly(rig);
    expect(rig.getService('api').updateStatus.state).toBe('paused');
    await ok(rig, 'stack rollback shop');
    expect(rig.listRunning()).toEqual(firstRelease);
  });

  test('leaves no way to its code once an earlier release has rolled it back', async () => {
    const rig = await openFailed();
    await upgradeQuietly(rig, (tx) => {
      storeHolds(tx);
      for (const key of ['api', 'web']) {
        const { hold: _, ...held } = tx.serviceByName(`shop_${key}`);
        keepRevision(tx, { ...held, trial: { specVersion: held.specVersion } }, true);
        tx.update('service', { ...respecced(held, held.previousSpec, tx.now), rollbackRevision: 3 });
      }
    });
    for (const line of ['service rollback shop_api', 'service rollback --to 2 shop_api', 'stack rollback --to 2 shop'])
      await rig.run(line);
    expect(rig.listRunning()).toEqual(firstRelease);
  });
});

test('a deploy that is under way goes on in its order, and becomes a target', async () => {
  const rig = await Rig.open(describeShop({}, true));
  await rig.deploy({ ...secondRelease, migrate: 'long:2' }, '-d');
  await rig.world.pass(2_000);
  const since = rig.transcript.length;
  await upgrade(rig);
  expect(listStarts(rig, since)).toEqual([]);
  await rig.world.pass(60_000);
  expect(listStarts(rig, since)).toEqual(['api:2', 'web:2']);
  expect(await readHistory(rig)).toMatch(/^worked.*\nworked/);
  expect(await rig.deploy({ api: 'api:3', web: 'web:3' })).toMatchObject({ code: 0 });
  expect(await ok(rig, 'stack rollback shop')).toEqual(['api:2', 'web:2']);
});

test('a held rotation stays out, and its command tries it again', async () => {
  const rig = await Rig.open(describeShop());
  rig.refuse('second', 'api');
  expect(await rig.run('secret update shop_pw -', 'second')).toMatchObject({ code: 1 });
  await upgradeQuietly(rig, (tx) => storeHolds(tx, { shop_web: { undone: ['shop_api'] } }));
  expect(rig.listServing('web')).toEqual(['web:1 first']);
  rig.refused.clear();
  await ok(rig, 'secret update shop_pw -', 'second');
  expect([rig.listServing('web'), rig.getService('web').next]).toEqual([['web:1 second'], undefined]);
});

test('a cancelled migration stays cancelled, and only the code that its record names runs without it', async () => {
  const services = describeShop({}, true);
  services.worker = describeServer('worker:1', { depends_on: { migrate: completed } });
  const rig = await Rig.open(services);
  await ok(rig, 'stack stop shop');
  await rig.deploy({ migrate: 'once:2', api: 'api:2', worker: 'worker:2' }, '-d');
  await upgradeQuietly(rig, (tx) => {
    storeHolds(tx);
    const Kept = [{ Service: 'shop_api', Image: 'api:2', HadOtherImage: true, Settings: {} }];
    changeService(tx, 'migrate', { takenBack: { Run: tx.serviceByName('shop_migrate').jobStatus.iteration, Kept } });
  });
  expect(await ok(rig, 'stack start shop')).toEqual(['api:2', 'pg:1', 'web:1', 'worker:1']);
});

test('a service without replicas, which no hold has kept, gets the code of the last migration', async () => {
  const services = describeShop({}, true);
  for (const key of ['changed', 'same'])
    services[key] = describeServer(`${key}:1`, { depends_on: { migrate: completed }, deploy: { replicas: 0 } });
  const rig = await openFailed(services, () => void (services.changed.image = 'changed:2'));
  await upgradeQuietly(rig, (tx) => {
    storeHolds(tx);
    changeService(tx, 'changed', { hold: undefined });
  });
  expect(await ok(rig, 'service scale shop_changed=1 shop_same=1')).toEqual(['changed:1', 'same:1']);
});

describe('the provisional writes that 0.10.0 has made from holds', () => {
  function markProvisional(tx: Transaction): void {
    for (const service of [...tx.list('service')].filter(({ next }) => next !== undefined)) {
      const { next, revision = 1, specVersion } = service;
      const hold = { revision, specVersion, ignored: [], undone: next.after.map(({ name }) => name) };
      const marked = { ...next, provisionalSince: tx.now };
      tx.update('service', { ...service, ...(isUnreleased(service) && { hold }), next: marked });
    }
  }

  /** Begins a release with a new service, whose migration is still running. */
  async function openUnderWay(): Promise<Rig> {
    const rig = await Rig.open(describeShop({}, true));
    rig.services.added = describeServer('added:2', { depends_on: { migrate: completed } });
    await rig.deploy({ ...secondRelease, migrate: 'long:2' }, '-d');
    return rig;
  }

  test('are made in their turn if 0.10.0 has led last', async () => {
    const rig = await openUnderWay();
    await upgrade(rig, markProvisional, migrationCount);
    expect(rig.listRunning()).toEqual(['api:1', 'long:2', 'pg:1', 'web:1']);
    await rig.world.pass(60_000);
    expect(rig.listRunning()).toEqual(['added:2', 'api:2', 'pg:1', 'web:2']);
    expect(await readHistory(rig)).toMatch(/^worked.*\nworked/);
  });

  test('are never made if 0.9.0 has ignored them as leader, also when the conversion is repeated', async () => {
    const rig = await openUnderWay();
    await upgrade(rig, (tx) => {
      markProvisional(tx);
      const [{ stackHistory, ...keeper }] = tx.servicesBy('history', 'shop');
      const deploys = stackHistory.deploys.map((one) => ({ ...one, outcome: { state: 'worked', services: [] } }));
      tx.update('service', { ...keeper, stackHistory: { ...stackHistory, deploys } });
    });
    await upgrade(rig, () => {});
    await rig.world.pass(60_000);
    expect(rig.listRunning()).toEqual(firstRelease);
    expect(await readHistory(rig)).toMatch(/^failed.*\nworked/);
    expect(await rig.deploy(secondRelease)).toMatchObject({ code: 0 });
    expect(rig.listRunning()).toEqual(['added:2', 'api:2', 'pg:1', 'web:2']);
  });
});

describe('the code that a release before 0.7.0 holds', () => {
  /** Leaves what 0.5.0 has: no hold, no trial, no history, and after a scaling no previous spec. */
  function storeImpliedHolds(tx: Transaction): void {
    storeHolds(tx);
    for (const { hold, stackHistory: _, deployPoints: __, ...service } of [...tx.list('service')]) {
      tx.update('service', hold ? { ...service, previousSpec: service.spec } : service);
      for (const { trial: ___, ...one } of hold ? revisionsOf(tx, service.id) : []) tx.update('revision', one);
    }
  }

  test.each([
    ['migration', { migrate: 'bad:2' }, false],
    ['dependency', { api: 'absent:2' }, false],
    ['dependency', { api: 'absent:2' }, true],
  ])('stays out after the failure of its %s (%j, stopped: %s)', async (_, failure, isStopped) => {
    const rig = await Rig.open(describeShop());
    expect(await rig.deploy({ ...secondRelease, ...failure })).toMatchObject({ code: 1 });
    if (isStopped) await ok(rig, 'stack stop shop');
    await upgradeQuietly(rig, storeImpliedHolds, 0);
    await ok(rig, isStopped ? 'stack start shop' : 'service restart shop_web');
    expect(rig.listRunning()).toEqual(firstRelease);
  });

  test('is not a job that has completed and was then rotated', async () => {
    const services = describeShop({}, true);
    services.migrate.secrets = ['pw'];
    const rig = await Rig.open(services);
    await ok(rig, 'secret update shop_pw -', 'second');
    await rig.update('db', '--limit-memory 1G');
    await ok(rig, 'service rollback shop_db');
    await upgradeQuietly(rig, storeImpliedHolds, 0);
    expect(rig.getService('migrate').next).toBeUndefined();
    expect(await rig.update('migrate', '--limit-memory 1G')).toMatchObject({ code: 0, started: ['once:1'] });
  });

  test.each([
    ['succeeded', 'api:2', 'web:2'],
    ['failed', 'absent:2', 'web:1'],
  ])('is free in a stopped service only if its own deploy has %s, whatever 0.6.0 noted later', async (_, api, web) => {
    const rig = await Rig.open(describeShop());
    await ok(rig, 'service stop shop_web');
    await rig.deploy({ api, web: 'web:2' });
    await rig.update('api', '--limit-memory 1G');
    await ok(rig, 'service rollback shop_api');
    await upgradeQuietly(rig, (tx) => {
      storeHolds(tx);
      const { revision, specVersion } = tx.serviceByName('shop_web');
      changeService(tx, 'web', { hold: { revision, specVersion, ignored: [], undone: ['shop_api'] } });
    });
    expect(await ok(rig, 'service start shop_web')).toEqual([web]);
  });

  test('does not revive the migration whose rollback 0.4.0 has not recorded', async () => {
    const rig = await Rig.open(describeShop({}, true));
    expect(await rig.deploy({ migrate: 'bad:2', api: 'api:2' })).toMatchObject({ code: 1 });
    const rollBack = (tx: Transaction) => {
      storeImpliedHolds(tx);
      const held = tx.serviceByName('shop_api');
      keepRevision(tx, held, true);
      tx.update('service', { ...respecced(held, revisionsOf(tx, held.id)[0].spec, tx.now), rollbackRevision: 3 });
    };
    await upgradeQuietly(rig, rollBack, 0);
    expect(await rig.deploy({ api: 'api:1' })).toMatchObject({ code: 0, started: [] });
  });
});
