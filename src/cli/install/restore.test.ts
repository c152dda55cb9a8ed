import { describe, expect, test } from 'vitest';
import { FakeCluster, managerToken, unlockKey } from './testing/fake-cluster.ts';

const [old, later] = ['98.0.0', '99.0.0'];
const restore = 'yesterday.backup';

/** Returns a cluster that has been upgraded, and has stored what the old release cannot read. */
async function startCluster(fields = {}): Promise<FakeCluster> {
  const cluster = Object.assign(new FakeCluster(later), { readableBy: later, ...fields });
  await cluster.writeBackup(restore);
  return cluster;
}

function expectBack(cluster: FakeCluster): void {
  for (const host of cluster.hosts) expect(host).toMatchObject({ running: old, isServing: true, pause: undefined });
  expect(cluster.changes.filter((change) => change.startsWith('restore'))).toHaveLength(1);
}

test('it lists what goes back, saves the present, restores on the former leader, and names what is stopped', async () => {
  const cluster = await startCluster();
  expect(await cluster.install(old, { restore, answer: 'y' })).toBe('');
  expectBack(cluster);
  expect(cluster.changes).toContain('restore m1');
  expect(cluster.output).toMatch(/web goes back.*Go back\?.*written to before-restore.*stopping.*service start db/s);
});

describe.each([
  { name: 'a state that is too new', fields: {}, line: managerToken },
  { name: 'a state that the old release reads', fields: { readableBy: undefined }, line: managerToken },
  { name: 'autolock', fields: { unlockKey }, line: unlockKey },
])('with $name', ({ fields, line }) => {
  test('a second run finishes one that was killed at any call, and restores only once', async () => {
    for (let calls = 0, error = 'killed'; error !== ''; calls++) {
      const cluster = await startCluster(fields);
      error = await cluster.install(old, { restore, line, calls });
      expect(error).toMatch(/^$|killed/);
      expect(await cluster.install(old, { restore, line }), `after ${calls} calls`).toBe('');
      expectBack(cluster);
    }
  });
});

test('it works when no daemon of the later release starts, and asks once the old one runs', async () => {
  const cluster = await startCluster();
  for (const host of cluster.hosts) host.running = undefined;
  expect(await cluster.install(old, { restore, line: managerToken, answer: 'n' })).toBe('Nothing was restored.');
  expect(cluster.isRestored).toBe(false);
  expect(await cluster.install(old, { restore, line: managerToken, answer: 'y' })).toBe('');
  expectBack(cluster);
});

test('after an upgrade that has reached only one manager, no daemon is stopped beside the leader', async () => {
  const cluster = await startCluster({ readableBy: undefined, unlockKey });
  for (const name of ['m1', 'm3', 'w1']) Object.assign(cluster.host(name), { installed: old, running: old });
  expect(await cluster.install(old, { restore })).toBe('');
  expect(cluster.changes.filter((change) => !change.startsWith('clean'))).toEqual(['install m2', 'restore m1']);
  expectBack(cluster);
});

test('a node that was down goes back later, without a second restore', async () => {
  const cluster = await startCluster();
  cluster.host('w1').isDown = true;
  expect(await cluster.install(old, { restore, names: ['m1', 'm2', 'm3'] })).toBe('');
  cluster.host('w1').isDown = false;
  expect(await cluster.install(old, { restore })).toBe('');
  expectBack(cluster);
});

test.each([
  ['a release before 0.11.0', '0.10.0+aaaa', {}, /needs a --package of 0.11.0.*--allow-downgrades/s],
  ['a newer package', '100.0.0', {}, /m1: it has 99.0.0, which is older/],
  ['a node that is not named', old, { names: ['m1', 'm2', 'm3'] }, /w1 has 99.0.0.*name its host too/],
  ['a node that is named twice', old, { names: ['m1', 'm2', 'm3', 'w1', 'w1'] }, /name it once/],
  ['workers alone', old, { names: ['w1'], line: managerToken }, /no named host is a manager/],
  ['the file of another cluster', old, { restore: 'foreign' }, /m1: it is no node of the backup's cluster/],
  ['a file that is missing', old, { restore: 'missing' }, /missing/],
  ['the answer no', old, { answer: 'n' }, /^Nothing was restored.$/],
  ['a dry run', old, { isDryRun: true, answer: 'n' }, /^$/],
  ['an older package without --restore', old, { restore: undefined }, /newer than 98.0.0.*--restore FILE/],
])('%s changes nothing', async (_, version, options, text) => {
  const cluster = await startCluster();
  await cluster.writeBackup('foreign', 'theirs');
  expect(await cluster.install(version, { restore, ...options })).toMatch(text);
  expect([cluster.changes, cluster.backupCount]).toEqual([[], 0]);
});

test('a file that the old release cannot open changes nothing', async () => {
  const cluster = await startCluster();
  cluster.faults.set('verify m1', 'the kind x is unknown to this version');
  expect(await cluster.install(old, { restore })).toMatch(/98.0.0 could not open yesterday.backup/);
  expect(cluster.changes).toEqual([]);
});
