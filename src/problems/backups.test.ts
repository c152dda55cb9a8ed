import { expect, test } from 'vitest';
import { nginx, type World, worldOf } from '../manager/orchestrator/testing/world.ts';
import { backupProblems } from './backups.ts';
import { serviceProblems } from './services.ts';

const hourMs = 3_600_000;
const volume = (Source: string, more = {}) => ({ Type: 'volume', Source, Target: `/${Source}x`, ...more });
const unsaved = { VolumeOptions: { Labels: { 'tscluster.backup': 'false' } } };
const nfs = { DriverConfig: { Options: { type: 'nfs', device: ':/x', o: 'addr=nas' } } };

async function withDb(Mounts: object[], replicas = 1): Promise<World> {
  const world = await worldOf(2);
  await world.cluster(5);
  await world.service('db', replicas, { ...nginx(), ContainerSpec: { Image: 'db', Mounts } });
  return world;
}

/** Runs are due at 03:30, and the clock begins at 00:16. */
function setUp({ store }: World, status = {}) {
  return store.transact((tx) => {
    const cluster = tx.cluster();
    const spec = { ...cluster.spec, Labels: { 'tscluster.backup-to': 'offsite' } };
    tx.update('cluster', { ...cluster, spec, backups: { since: tx.now, ...status } });
  });
}

const texts = (problems) => [...problems].map(({ code, text }) => `${code}: ${text}`);
const ofCluster = ({ store }: World, hour = 1) => texts(backupProblems({ view: store.view, now: hour * hourMs }));
const ofDb = (world: World) =>
  texts(serviceProblems(world.store.view, 0)(world.get('db')).filter(({ check }) => check === 'backups'));

test('a cluster without backups gets advice about the volumes that would have one', async () => {
  expect(ofCluster(await withDb([volume('cache', unsaved)]))).toEqual([]);
  const world = await withDb([volume('data'), volume('cache', unsaved), volume('nas', { VolumeOptions: nfs })]);
  expect([ofCluster(world), ofDb(world)]).toEqual([
    [expect.stringMatching(/^no-backups: .* 1 volume .*: data; .*RESTIC_REPOSITORY/)],
    [],
  ]);
  await setUp(world);
  expect(ofCluster(world)).toEqual([]);
});

test('a run is overdue three hours after its time, whether or not it has begun', async () => {
  const world = await withDb([]);
  await setUp(world);
  expect([ofCluster(world, 6.4), ofCluster(world, 6.6)]).toEqual([
    [],
    ['backup-overdue: the backup that was due 3 hours ago has not begun'],
  ]);
  await setUp(world, { running: { id: 'r', at: 3.5 * hourMs } });
  expect(ofCluster(world, 6.6)).toEqual([expect.stringContaining('has not ended')]);
  const levelAt = (hour: number) => [...backupProblems({ view: world.store.view, now: hour * hourMs })][0].level;
  expect([39, 40].map(levelAt)).toEqual(['warning', 'critical']);
});

test('the last run tells its first failure, and why it removed nothing', async () => {
  const world = await withDb([]);
  const last = { at: 4 * hourMs, endedAt: 4 * hourMs, cuts: 0, failures: ['one', 'two'], pruneError: 'denied' };
  await setUp(world, { last });
  expect(ofCluster(world, 9)).toEqual([
    'backup-failed: the backup from 5 hours ago has failed: one (and 1 more)',
    'backups-not-pruned: old backups were not removed: denied',
  ]);
});

test('a failed run is critical for a volume without any backup, unless that is newer than the run', async () => {
  const world = await withDb([volume('data')]);
  const volumes = [{ name: 'data', usedBy: 'db.1', usedAt: 1 }];
  await world.store.transact((tx) => tx.update('node', { ...tx.get('node', world.running('db')[0].nodeId), volumes }));
  const after = async (at: number) => {
    await setUp(world, { last: { id: 'r', at, endedAt: at, cuts: 0, failures: ['denied'] } });
    return [...backupProblems({ view: world.store.view, now: hourMs })];
  };
  expect(await after(0)).toMatchObject([{ level: 'warning', parts: [] }]);
  expect(await after(hourMs)).toMatchObject([
    { level: 'critical', text: expect.stringContaining('data (never saved)') },
  ]);
});

test('a restored cluster says so, and is never overdue', async () => {
  const world = await withDb([]);
  await setUp(world, { isHeld: true });
  expect(ofCluster(world, 999)).toEqual([expect.stringMatching(/^backups-held/)]);
});

test.each([
  ['its own volume', volume('data'), 1, undefined],
  ['a volume for each slot', volume('data-{{.Task.Slot}}'), 2, undefined],
  ['a name that replicas share', volume('data'), 2, /^not-backed-up: .*"data" \(it is no task's own volume/],
  ['a shared name that says so', volume('data', unsaved), 2, undefined],
  ['NFS', volume('nas', { VolumeOptions: nfs }), 1, /^not-backed-up: .*not a local volume/],
  ['NFS that it only reads', volume('nas', { VolumeOptions: nfs, ReadOnly: true }), 1, undefined],
  ['an anonymous volume', volume(''), 1, undefined],
  ["a host's folder", { Type: 'bind', Source: '/runs', Target: '/d' }, 1, /^mount-not-backed-up: .*\/runs/],
  [
    "a database's folder, which fails the runs",
    { Type: 'bind', Source: '/pg', Target: '/var/lib/mysql' },
    1,
    undefined,
  ],
  ['a socket', { Type: 'bind', Source: '/var/run/api', Target: '/d' }, 1, undefined],
])('whether backups cover a service with %s', async (_, mount, replicas, problem) => {
  const world = await withDb([mount], replicas);
  await setUp(world);
  expect(ofDb(world)).toEqual(problem ? [expect.stringMatching(problem)] : []);
});
