/**
 * Managers whose disks hang, fill up or lose data, and the steps of the runbook for them. The tests
 * share one cluster, in this order. Host 1 has a disk of its own.
 */
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { beCalm, containerMap, formCluster, leaderOf, nodeTable, running } from './cluster.ts';
import { configNames, recoveryReport, untilManagers } from './disasters.ts';
import { execute, type Host, Hosts, hangMs, must, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
let containersBefore = '';

const inData = (host: Host, ...names: string[]) => join(host.dir, 'data', ...names);
const write = (host: Host, name: string) => host.ok(['config', 'create', name, '-'], 'x');
const said = async (host: Host, args: string[]) => {
  const { stdout, stderr } = await host.cli(args, 'x');
  return stdout + stderr;
};
const untilSaid = (host: Host, args: string[], text: string) =>
  until(
    `${args.join(' ')} on ${host.name} says "${text}"`,
    async () => (await said(host, args)).includes(text) || undefined,
  );
const health = (host: Host) => must('curl', ['-s', '--unix-socket', host.socket, 'http://localhost/tscluster/health']);
const refusalOf = (host: Host) =>
  host.start().then(
    () => 'it starts',
    () => host.logTail(1),
  );
const moveAside = (host: Host, name: string) => {
  rmSync(inData(host, `${name}.aside`), { recursive: true, force: true });
  renameSync(inData(host, name), inData(host, `${name}.aside`));
};
const newest = (directory: string, ending: string) =>
  join(directory, readdirSync(directory).findLast((name) => name.endsWith(ending)) ?? '');
const createOnFirst = (name: string) => [
  ...['service', 'create', '-d', '--name', name, '--constraint', 'node.hostname==n1'],
  ...['--restart-condition', 'none', '--stop-grace-period', '100ms'],
];
const usedBytes = (path: string) => readFileSync(path).findLastIndex((byte) => byte !== 0) + 1;

async function aFollower(): Promise<Host> {
  const leader = await until('a leader', () => leaderOf(hosts, hosts.host(1)));
  return hosts.host(leader.index === 2 ? 3 : 2);
}

/** All three managers vote, are healthy, and have the same configs, of which one is `name`. */
async function untilWell(name: string): Promise<void> {
  await untilManagers(hosts.host(1), 3);
  for (const host of hosts.hosts) {
    await until(`${host.name} has ${name}`, async () => (await configNames(host)).includes(name) || undefined);
    await until(`${host.name} is healthy`, async () => (await health(host)).includes('"healthy":true') || undefined);
    await until(
      'no warning',
      async () => !/WARNING: node \w+: manager/.test(await said(host, ['node', 'ls'])) || undefined,
    );
  }
  expect(await containerMap(hosts)).toBe(containersBefore);
}

/** As of a running virtual machine. Returns the function that puts the stopped manager back. */
function takeSnapshot(host: Host): () => void {
  rmSync(join(host.dir, 'earlier'), { recursive: true, force: true });
  process.kill(host.pid, 'SIGSTOP');
  cpSync(inData(host, 'raft'), join(host.dir, 'earlier'), { recursive: true });
  process.kill(host.pid, 'SIGCONT');
  return () => {
    rmSync(inData(host, 'raft'), { recursive: true });
    cpSync(join(host.dir, 'earlier'), inData(host, 'raft'), { recursive: true });
  };
}

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tsdsk', network: '10.96.77', count: 3 });
  const [disk, data] = [join(hosts.dir, 'disk'), inData(hosts.host(1))];
  mkdirSync(data, { recursive: true });
  await must('truncate', ['-s', '64M', disk]);
  await must('mkfs.ext4', ['-q', '-m', '0', disk]);
  await must('mount', ['-o', 'loop', disk, data]);
  await serveLocalImages(hosts);
  await formCluster(hosts, 3);
  await hosts.host(1).ok(beCalm);
  await hosts.host(1).ok(['service', 'create', '-d', '--name', 'web', '--mode', 'global', 'nginx']);
  await until('web runs', async () => (await running(hosts.host(1), 'web')).length === 3 || undefined);
  await hosts.host(1).ok(['network', 'create', 'app']);
  // On a disk that hangs, their logs occupy all threads of the daemon.
  const count = ['busybox', 'sh', '-c', 'i=0; while :; do printf "%0200d\\n" $((i += 1)); sleep 0.2; done'];
  await hosts.host(1).ok([...createOnFirst('count'), '--replicas', '4', '--network', 'app', ...count]);
  await until('count runs', async () => (await running(hosts.host(1), 'count')).length === 4 || undefined);
  containersBefore = await containerMap(hosts);
});
afterAll(async () => {
  if (hosts === undefined) return;
  await execute('fsfreeze', ['--unfreeze', inData(hosts.host(1))]);
  await hosts.down();
});

test('a leader whose disk hangs hands over, and every manager names the disk', async () => {
  const [hung, other] = [hosts.host(1), hosts.host(2)];
  await until('host 1 leads', async () => {
    const leader = await leaderOf(hosts, hung);
    if (leader === hung) return true;
    await leader.stop();
    await leader.start();
    return untilManagers(hung, 3).then(() => undefined);
  });
  const problem = `manager n1 waits for its disk: a write to ${inData(hung, 'raft')}`;
  await must('fsfreeze', ['--freeze', inData(hung)]);
  try {
    expect(await said(hung, ['config', 'create', 'first', '-'])).toContain(problem);
    await until('another manager leads', async () => (await leaderOf(hosts, other)) !== hung || undefined);
    await write(other, 'during-hang');
    await untilSaid(other, ['node', 'ls'], problem);
    await untilSaid(other, ['info'], problem);
    expect(await said(hung, ['info'])).toContain(problem);
    expect(await said(hung, ['node', 'ls'])).toContain(problem);
    expect(JSON.parse(await health(hung))).toMatchObject({ healthy: false, reason: expect.stringContaining(problem) });
  } finally {
    await must('fsfreeze', ['--unfreeze', inData(hung)]);
  }
  await untilWell('during-hang');
});

test('a full disk is named to new tasks, and running ones lose only output that a line counts', async () => {
  const host = hosts.host(1);
  const [{ id } = expect.fail()] = await running(host, 'count');
  const home = inData(host, 'worker/tasks', id);
  const warnings = () => host.logTail(10_000).match(new RegExp(`cannot store a task's output.*${home}`, 'g')) ?? [];
  // Files that the daemon replaces give some blocks back.
  const fill = () =>
    execute('dd', ['if=/dev/zero', `of=${inData(host, 'filler')}`, 'bs=1k', 'oflag=append', 'conv=notrunc']);
  await until('the output finds no room', async () => {
    const size = statSync(join(home, 'stdout')).size;
    await fill();
    await sleep(2_000);
    return statSync(join(home, 'stdout')).size === size || undefined;
  });
  await host.ok([...createOnFirst('late'), 'nginx']);
  await untilSaid(host, ['service', 'ps', '--no-trunc', 'late'], 'no space left on device');
  await host.ok(['service', 'rm', 'late']);
  rmSync(inData(host, 'filler'));
  const loss = /^\d*\ntscluster: more than \d+ bytes of output are lost here: the disk was full\n/m;
  await untilSaid(host, ['logs', id], 'the disk was full');
  const [before = ''] = (await host.ok(['logs', id])).split(loss);
  const numbers = before.trimEnd().split('\n').map(Number);
  expect(numbers).toEqual(numbers.map((_, at) => at + 1));
  expect(warnings().length).toBeLessThanOrEqual(hangMs / 60_000);
});

test('a daemon on a full disk says so, and starts once there is space', async () => {
  const host = hosts.host(1);
  await host.stop();
  await execute('dd', ['if=/dev/zero', `of=${inData(host, 'filler')}`, 'bs=1k']);
  expect(await refusalOf(host)).toContain('The disk is full');
  expect(host.logTail()).toMatch(new RegExp(`the disk of ${inData(host)}\\S* is full.*free some space`));
  rmSync(inData(host, 'filler'));
  await host.start();
  await write(host, 'after-full');
  await untilWell('after-full');
});

test('a log that was cut short is refused, and the step in the message brings the manager back', async () => {
  const host = await aFollower();
  await write(host, 'before-cut');
  await host.stop();
  const segment = newest(inData(host, 'raft/log'), '.wal');
  truncateSync(segment, usedBytes(segment) - 100);
  const refusal = await refusalOf(host);
  expect(refusal).toMatch(new RegExp(`${segment} .*cut short`));
  expect(refusal).toContain(`move ${inData(host, 'raft')} aside and start the daemon`);
  moveAside(host, 'raft');
  await host.start();
  await untilWell('before-cut');
});

test('a manager that was put back to an older disk joins again by itself', async () => {
  const host = await aFollower();
  const putBack = takeSnapshot(host);
  await until('it writes', () => write(host, 'forgotten'));
  await host.stop();
  putBack();
  await host.start();
  await untilWell('forgotten');
});

test('a manager that has changes which the others lost says so, and the others show it', async () => {
  const [knowing, forgetting, behind] = [hosts.host(1), hosts.host(2), hosts.host(3)];
  await behind.stop();
  await until('two managers write', () => write(forgetting, 'kept'));
  const putBack = takeSnapshot(forgetting);
  for (const name of ['lost-1', 'lost-2', 'lost-3']) await until('a majority writes', () => write(knowing, name));
  // A hand-over would raise the term of n1. It could then win, and the others would disagree.
  await Promise.all([knowing.stop('SIGKILL'), forgetting.stop('SIGKILL')]);
  putBack();
  await Promise.all([forgetting.start(), behind.start()]);
  await until('the other two write', () => write(behind, 'instead'));
  await knowing.start();
  const problem = 'manager n1 disagrees with the leader';
  for (const host of hosts.hosts) await untilSaid(host, ['node', 'ls'], problem);
  expect(JSON.parse(await health(knowing))).toMatchObject({ healthy: false, reason: expect.stringContaining(problem) });

  await Promise.all([forgetting.stop(), behind.stop()]);
  await recoveryReport(knowing);
  await knowing.ok(['recover', '--force']);
  await Promise.all([forgetting.start(), behind.start()]);
  await untilWell('lost-3');
});

test('the only manager is told how to restore a backup in place, which keeps the other nodes’ containers', async () => {
  const host = hosts.host(1);
  await until('one manager is left', async () => {
    for (const name of ['n2', 'n3']) await host.cli(['node', 'demote', name]);
    const { managers } = JSON.parse(readFileSync(inData(host, 'identity.json'), 'utf8'));
    return (managers.length === 1 && !existsSync(inData(hosts.host(3), 'raft'))) || undefined;
  });
  const [token, backup] = [await host.ok(['join-token', '-q', 'manager']), join(hosts.dir, 'cluster.backup')];
  await write(host, 'backed-up');
  await host.ok(['backup', backup]);
  await write(host, 'cut-off');
  await host.stop();

  const segment = newest(inData(host, 'raft/log'), '.wal');
  truncateSync(segment, usedBytes(segment) - 100);
  const [, size = ''] = /cut short, from (\d+)/.exec(await refusalOf(host)) ?? [];
  await must('truncate', ['-s', size, segment]);
  await host.start();
  await until('all before the cut is there', async () => (await configNames(host)).includes('backed-up') || undefined);
  await host.stop();

  const snapshot = newest(inData(host, 'raft/snapshots'), '.snap');
  writeFileSync(snapshot, readFileSync(snapshot).fill(0, 100, 110));
  expect(await refusalOf(host)).toMatch(new RegExp(`${snapshot} is damaged.*only manager.*restore`));
  moveAside(host, 'raft');
  await host.start();
  await host.ok(['restore', '--force', backup], token);
  await write(host, 'restored');
  expect(await configNames(host)).toContain('backed-up');
  expect((await nodeTable(host)).map(({ hostname }) => hostname)).toEqual(['n1', 'n2', 'n3']);
  const ofOthers = (map: string) => map.split('\n').slice(1);
  expect(ofOthers(await containerMap(hosts))).toEqual(ofOthers(containersBefore));
});
