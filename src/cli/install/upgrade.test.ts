import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { oldestPeer } from '../../model/oldest-peer.ts';
import { FakeCluster } from './testing/fake-cluster.ts';

const [old, next] = ['0.8.0', '99.0.0'];

function expectDone(cluster: FakeCluster, version = next): void {
  for (const host of cluster.hosts)
    expect(host).toMatchObject({
      installed: version,
      running: version,
      isLocked: false,
      pause: undefined,
      staged: undefined,
    });
}

/** Runs the command until all daemons are stopped. */
async function breakOff(cluster: FakeCluster): Promise<void> {
  cluster.faults.set('install m2', 'No space left on device');
  expect(await cluster.install(next)).toMatch(/m2: No space left.*same command.*containers keep running/s);
  cluster.faults.clear();
}

test('the last release is upgraded node by node, with the leader after the other managers', async () => {
  const cluster = new FakeCluster(oldestPeer);
  expect(await cluster.install(next)).toBe('');
  expect(cluster.changes).toEqual(['install m2', 'install m3', 'install m1', 'install w1']);
  expect(cluster.output).not.toContain('pause');
});

test('an older release stops only when all hosts have the file, and its managers stop first and start last', async () => {
  const cluster = new FakeCluster(old, ['w1', 'm1']);
  cluster.services = [
    { Name: 'web', Labels: {} },
    { Name: 'cron', Labels: { 'tscluster.exclusive': 'true' } },
  ];
  expect(await cluster.install(next)).toBe('');
  expect(cluster.changes.join()).toBe(
    'stage w1,stage m1,stop m1,stop w1,install w1,install m1,start w1,start m1,clean w1,clean m1',
  );
  expect(cluster.output).toMatch(/changes and failover pause.*\n {2}Services: cron\n.*sending the package/s);
});

describe.each([old, oldestPeer])('from %s', (from) => {
  test.each(['', 'key'])(
    'a second run finishes one that was killed at any call (unlock key: "%s")',
    async (unlockKey) => {
      for (let calls = 0, error = 'killed'; error !== ''; calls++) {
        const cluster = Object.assign(new FakeCluster(from), { unlockKey });
        error = await cluster.install(next, { calls });
        expect(error).toMatch(/^$|killed/);
        const isStopped = cluster.hosts.some(({ running }) => running === undefined);
        // A leader would replace the tasks of a stopped node.
        expect(isStopped && cluster.hasLeader).toBe(false);
        const backups = cluster.listBackups();
        expect(await cluster.install(next), `after ${calls} calls`).toBe('');
        expectDone(cluster);
        expect(cluster.wasMixed).toBe(false);
        if (!isStopped) continue;
        expect(cluster.listBackups()).toEqual(backups);
        expect(cluster.output).toContain(`Its backup file is ${join(cluster.folder, backups[0])}.`);
      }
    },
  );

  test('a state that the new program cannot open changes no host', async () => {
    const cluster = new FakeCluster(from, ['w1', 'm1']);
    cluster.faults.set('verify m1', 'cannot read stored state');
    expect(await cluster.install(next)).toMatch(
      /nothing was installed:\n.*m1: 99.0.0 could not open.*\n.*stored state/,
    );
    expect(cluster.changes).toEqual([]);
  });

  test('a dry run checks, asks nothing, and changes no host', async () => {
    const cluster = new FakeCluster(from);
    expect(await cluster.install(next, { isDryRun: true, answer: 'n' })).toBe('');
    expect(cluster.output).toMatch(/m1: opening the backup.*w1: would get 99.0.0\nThis was a dry run/s);
    expect(cluster.changes).toEqual([]);
  });
});

test('a user at a terminal is asked if a step applies', async () => {
  const cluster = new FakeCluster(old);
  expect(await cluster.install(next, { answer: 'n' })).toBe('Nothing was installed.');
  expect(cluster.changes).toEqual([]);
  expect(await cluster.install(next, { answer: 'y' })).toBe('');
  expectDone(cluster);
});

test('a user at a terminal is not asked if no step applies', async () => {
  const cluster = new FakeCluster(`${oldestPeer}+aaaa`);
  expect(await cluster.install(`${oldestPeer}+bbbb`, { answer: 'n' })).toBe('');
  expect(cluster.output).toContain('No step of the changelog concerns this cluster.');
});

test('from an older release, each node must be named unless it is down', async () => {
  const cluster = new FakeCluster(old);
  const names = ['m1', 'm2', 'm3'];
  expect(await cluster.install(next, { names })).toMatch(
    /nothing was installed:\n {2}w1 has 0.8.0.*name its host too$/,
  );
  expect(cluster.listBackups()).toEqual([]);
  Object.assign(cluster.host('w1'), { isDown: true, running: undefined });
  expect(await cluster.install(next, { names })).toBe('');

  // When that node returns, it is upgraded without a pause of the others.
  Object.assign(cluster.host('w1'), { isDown: false, running: old });
  cluster.changes.length = 0;
  expect(await cluster.install(next, { names: ['m1', 'w1'] })).toBe('');
  expect(cluster.changes.join()).toBe('stage w1,stop w1,install w1,start w1,clean w1');
  expect(cluster.output).not.toMatch(/pause|opening the backup/);
});

test('beside managers that have the release, only a node that is too old is stopped', async () => {
  const cluster = new FakeCluster(next, ['m1', 'w1', 'w2']);
  Object.assign(cluster.host('w1'), { installed: oldestPeer, running: oldestPeer });
  Object.assign(cluster.host('w2'), { installed: old, running: old });
  expect(await cluster.install(next)).toBe('');
  expect(cluster.changes.join()).toBe('stage w2,stop w2,install w2,start w2,clean w2,install w1');
});

test('from the last release, a node may be left out', async () => {
  expect(await new FakeCluster(oldestPeer).install(next, { names: ['m1'] })).toBe('');
});

test.each(['stage w1', 'stop m3'])('no daemon stops if "%s" fails', async (call) => {
  const cluster = new FakeCluster(old);
  cluster.faults.set(call, 'it has failed');
  expect(await cluster.install(next)).toContain(`${call.slice(-2)}: it has failed`);
  expect(cluster.hosts.map(({ running }) => running)).toEqual(Array(4).fill(old));
});

test('a daemon that was stopped by hand is not taken for a run that broke off', async () => {
  const cluster = new FakeCluster(old);
  cluster.host('w1').running = undefined;
  expect(await cluster.install(next)).toMatch(/w1: it has the data of a cluster, but no daemon answers: start it/);
});

describe('a run that finds the daemons stopped', () => {
  test('needs the same hosts, and names the way without one', async () => {
    const cluster = new FakeCluster(old);
    await breakOff(cluster);
    expect(await cluster.install(next, { names: ['m1', 'm2', 'm3'] })).toMatch(
      /w1 is part of the run.*finish by hand/s,
    );
  });

  test('changes nothing as a dry run', async () => {
    const cluster = new FakeCluster(old);
    await breakOff(cluster);
    cluster.changes.length = 0;
    expect(await cluster.install(next, { isDryRun: true })).toBe('');
    expect(cluster.changes).toEqual([]);
  });

  test('takes a mended package, and hosts that have rebooted', async () => {
    const cluster = new FakeCluster(old);
    await breakOff(cluster);
    for (const host of cluster.hosts) host.boot();
    expect(await cluster.install('99.0.1')).toBe('');
    expectDone(cluster, '99.0.1');
    expect(cluster.backupCount).toBe(1);
  });

  test('says where to unlock if it does not get the key', async () => {
    const cluster = Object.assign(new FakeCluster(old), { unlockKey: 'key' });
    await breakOff(cluster);
    expect(await cluster.install(next, { line: 'wrong' })).toContain('Run "tscluster unlock" on m1, m2, m3.');
    for (const host of cluster.hosts) host.isLocked = false;
    expect(await cluster.install(next, { line: 'wrong' })).toBe('');
    expectDone(cluster);
  });
});

test('a run after the old daemons were started again writes a new backup', async () => {
  const cluster = new FakeCluster(old);
  cluster.faults.set('stop w1', 'it has failed');
  await cluster.install(next);
  cluster.faults.clear();
  for (const host of cluster.hosts) host.boot();
  expect(await cluster.install(next)).toBe('');
  expect(cluster.listBackups()).toHaveLength(2);
});
