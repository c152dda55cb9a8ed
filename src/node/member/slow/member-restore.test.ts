/** Real nodes go back to a backup on their own hosts, also from a store that a later release wrote. */

import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { cp, mkdir, rename, rm } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { expect, onTestFinished, test, vi } from 'vitest';
import { realClock } from '../../../lib/real.ts';
import { entryKinds } from '../../../model/kinds.ts';
import { verifyBackup } from '../../recovery/verify-backup.ts';
import { addresses, host, initRequest, until } from '../../testing/host.ts';

type Host = Awaited<ReturnType<typeof host>>;

const laterKind = 'later things';
const viewOf = ({ node }: Host) => node.manager()?.view;
const has = (each: Host, name: string) => viewOf(each)?.configByName(name) !== undefined;
const isWaiting = ({ node }: Host) => node.info().error.includes(`the kind ${laterKind} is unknown`);
const listRunning = (hosts: readonly Host[]) => hosts.flatMap(({ executor }) => executor.running()).sort();

function call({ node }: Host, method: string, request: () => object) {
  return vi.waitFor(() => node.manager().call(method, request()), { timeout: 60_000, interval: 200 });
}

function write(each: Host, Name: string) {
  return call(each, 'config.create', () => ({ spec: { Name, Labels: {}, Data: 'eA==' } }));
}

function changeCluster(each: Host, change: (spec: object) => object) {
  return call(each, 'cluster.update', () => {
    const { spec, meta } = viewOf(each).cluster();
    return { version: meta.version, spec, ...change(spec) };
  });
}

async function backUp(each: Host) {
  const secret = viewOf(each).cluster().rootCa.joinTokens.manager;
  return { ...addresses, file: await buffer(await each.node.manager().backup()), secret };
}

/** Makes all nodes of this process a later release, in which the config `later` is a new kind. */
function upgrade(): () => void {
  entryKinds.set(laterKind, ({ table, object }) => table === 'config' && object?.spec.Name === 'later');
  const downgrade = () => void entryKinds.delete(laterKind);
  onTestFinished(downgrade);
  return downgrade;
}

async function found(count: number, spec = {}) {
  const hosts = await Promise.all(Array.from({ length: count }, () => host()));
  const downgrade = upgrade();
  await hosts[0].node.init({ ...initRequest, spec: { ...spec } });
  for (const other of hosts.slice(1)) await other.join(hosts[0], 'manager');
  await until(() => [...viewOf(hosts[0]).list('node')].every(({ status }) => status.state === 'ready'));
  return { hosts, downgrade };
}

/** Starts a container on each node. */
async function runEverywhere(hosts: readonly Host[]): Promise<void> {
  const TaskTemplate = { ContainerSpec: { Image: 'web:1' }, RestartPolicy: { Delay: 1e6 } };
  await call(hosts[0], 'service.create', () => ({
    spec: { Name: 'web', Labels: {}, Mode: { Global: {} }, TaskTemplate },
  }));
  await untilReported(hosts);
}

function untilReported(hosts: readonly Host[]): Promise<void> {
  const isReported = (id: string) =>
    hosts.every((each) => viewOf(each)?.get('task', id)?.runningSince ?? !viewOf(each));
  return until(() => listRunning(hosts).length === hosts.length && listRunning(hosts).every(isReported));
}

async function crashContainer(hosts: readonly Host[], { executor }: Host): Promise<void> {
  executor.exit(executor.running()[0], 1);
  await untilReported(hosts);
}

function readTree(folder: string): Record<string, string> {
  const files = readdirSync(folder, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  const paths = files.map(({ parentPath, name }) => join(parentPath, name));
  return Object.fromEntries(paths.map((path) => [path.slice(folder.length), readFileSync(path, 'base64')]));
}

function findAside({ dataDir }: Host): string {
  return join(dataDir, 'set-aside', readdirSync(join(dataDir, 'set-aside'))[0]);
}

test('managers whose stores are too new wait, and one restore brings all back with their ids and containers', async () => {
  const { hosts, downgrade } = await found(3);
  await runEverywhere(hosts);
  const request = await backUp(hosts[0]);
  await write(hosts[0], 'later');
  await crashContainer(hosts, hosts[2]);
  const [ids, running] = [hosts.map(({ node }) => node.info().nodeId), listRunning(hosts)];
  await Promise.all(hosts.map(({ node }) => node.stop()));
  const stores = hosts.map(({ dataDir }) => readTree(join(dataDir, 'raft')));
  downgrade();
  await Promise.all(hosts.map((each) => each.restart()));
  expect(hosts.map(isWaiting)).toEqual([true, true, true]);
  await expect(hosts[0].node.leave(false)).rejects.toThrow('--force');
  await expect(hosts[0].node.recover(addresses)).rejects.toThrow('this manager waits');

  expect(await hosts[1].node.previewRestore(request)).toMatchObject({
    changes: ['config later is new, and is removed'],
    isRestored: false,
  });
  await hosts[1].node.restoreInPlace(request);
  await until(() => hosts.every(({ node }) => node.manager()?.members().length === 3));
  await write(hosts[0], 'after');
  await until(() => hosts.every((each) => has(each, 'after')));
  expect([...viewOf(hosts[0]).list('node')].map(({ id }) => id)).toEqual(ids);
  expect([has(hosts[0], 'later'), listRunning(hosts)]).toEqual([false, running]);
  expect(hosts.map((each) => readTree(join(findAside(each), 'raft')))).toEqual(stores);
  expect((await hosts[2].node.previewRestore(request)).isRestored).toBe(true);
  await expect(hosts[2].node.restoreInPlace(request)).rejects.toThrow('has a leader');

  // A worker must not keep the root's key.
  await call(hosts[1], 'node.update', () => {
    const { id, meta, spec } = viewOf(hosts[1]).get('node', ids[2]);
    return { id, version: meta.version, spec: { ...spec, Role: 'worker' } };
  });
  await until(() => !existsSync(join(hosts[2].dataDir, 'set-aside')));
});

test('a manager that is sent a later kind waits beside the cluster, takes no restore, and goes on after an upgrade', async () => {
  const { hosts, downgrade } = await found(3);
  const [first, second, behind] = hosts;
  const request = await backUp(first);
  await behind.node.stop();
  await write(first, 'later');
  await until(() => has(second, 'later'));
  downgrade();
  await behind.restart();
  await until(() => isWaiting(behind));
  const reports = () => viewOf(first).get('node', behind.node.info().nodeId).networkProblems ?? [];
  await until(() => reports().some(({ message }) => message.includes('this manager waits')));
  await expect(behind.node.restoreInPlace(request)).rejects.toThrow('has a leader');
  upgrade();
  await behind.restart();
  await until(() => has(behind, 'later'));
});

test('waiting managers do not keep a restore on a new host from taking them over', async () => {
  const { hosts, downgrade } = await found(1);
  const [old, machine] = [hosts[0], await host()];
  const request = await backUp(old);
  await write(old, 'later');
  downgrade();
  await old.restart();
  await vi.waitFor(() => once(connect(Number(old.addr.split(':')[1]), '127.0.0.1').unref(), 'connect'), 60_000);
  await machine.node.restore(request);
  await until(() => old.node.manager()?.members().length === 2);
  expect(existsSync(join(findAside(old), 'raft', 'log'))).toBe(true);
});

test('a wrong file, a wrong token, a leader and a running manager each refuse, and change nothing', async () => {
  const [{ hosts }, stranger] = [await found(2), await host()];
  const [first, second] = hosts;
  await stranger.init();
  const request = await backUp(first);
  const restore = (changes = {}) => first.node.restoreInPlace({ ...request, takesOver: true, ...changes });
  await write(first, 'newest');
  await expect(restore(await backUp(stranger))).rejects.toThrow('choose a file of this cluster');
  await expect(restore({ secret: (await backUp(stranger)).secret })).rejects.toMatchObject({ kind: 'unauthenticated' });
  await expect(restore({ file: request.file.subarray(0, -1) })).rejects.toThrow('damaged');
  await expect(restore({ takesOver: false })).rejects.toThrow('has a leader');
  await expect(restore({ listenAddr: stranger.addr, advertiseAddr: stranger.addr })).rejects.toThrow(stranger.addr);
  await write(first, 'after');
  expect([has(first, 'newest'), existsSync(join(first.dataDir, 'set-aside'))]).toEqual([true, false]);

  // A worker that has lost its way to the managers does not found a second cluster.
  const worker = await host();
  await worker.join(first, 'worker');
  await until(() => viewOf(first).get('node', worker.node.info().nodeId)?.status.state === 'ready');
  await second.node.stop();
  await until(
    () =>
      !first.node
        .manager()
        .members()
        .some(({ leader }) => leader),
  );
  await worker.restart();
  await expect(worker.node.restoreInPlace(request)).rejects.toThrow(`still has a running manager (${first.addr})`);
  await first.node.stop();
  const { nodeId } = await worker.node.restoreInPlace(request);
  expect(worker.node.info()).toMatchObject({ nodeId, role: 'manager', state: 'active' });
  await write(worker, 'restored');
});

test('a backup from before a rotation of the root is refused', async () => {
  const only = await host();
  await only.init();
  const request = await backUp(only);
  await changeCluster(only, (spec) => ({ spec: { ...spec, CAConfig: { ...spec.CAConfig, ForceRotate: 1 } } }));
  await vi.waitFor(
    () => expect(only.node.previewRestore(request)).rejects.toThrow('root certificate was rotated'),
    60_000,
  );
});

test('a running cluster is taken over when asked, with a node that has joined since, and its state is saved', async () => {
  const [first, later] = [await host(), await host()];
  await first.init();
  await runEverywhere([first]);
  const request = await backUp(first);
  await later.join(first, 'worker');
  await until(() => later.executor.running().length === 1);
  await write(first, 'undone');
  const running = listRunning([first, later]);
  const { backup } = await first.node.restoreInPlace({ ...request, takesOver: true });
  expect((await verifyBackup(readFileSync(backup), request.secret)).count('config')).toBe(1);
  await until(() => viewOf(first).unreportedNodes().length === 0);
  await write(first, 'after');
  expect([has(first, 'undone'), listRunning([first, later])]).toEqual([false, running]);
});

test('the only manager, whose log is lost, keeps its id and a container that is newer than the backup', async () => {
  const only = await host();
  await only.init();
  await runEverywhere([only]);
  const [request, { nodeId }] = [await backUp(only), only.node.info()];
  await crashContainer([only], only);
  const running = listRunning([only]);
  await only.restart(undefined, () => rm(join(only.dataDir, 'raft'), { recursive: true }));
  expect((await only.node.restoreInPlace(request)).changes).toEqual([expect.stringContaining('every change since')]);
  await until(() => viewOf(only).unreportedNodes().length === 0);
  expect([[...viewOf(only).list('node')].map(({ id }) => id), listRunning([only])]).toEqual([[nodeId], running]);
});

test('a manager whose log is lost stays up although no other answers, and takes a restore', async () => {
  const { hosts } = await found(2);
  const request = await backUp(hosts[0]);
  await until(() => JSON.parse(readFileSync(hosts[0].identityPath, 'utf8')).managers.length === 2);
  await hosts[1].node.stop();
  const hasty = { ...realClock, timer: (ms, run) => realClock.timer(ms === 1_000 ? 10 : ms, run) };
  await hosts[0].restart(hasty, () => rm(join(hosts[0].dataDir, 'raft'), { recursive: true }));
  await hosts[0].node.restoreInPlace(request);
  await write(hosts[0], 'after');
  expect(viewOf(hosts[0]).count('node')).toBe(2);
});

test.each(['before the identity', 'after the identity', 'between the folders'])(
  'a crash %s leaves the earlier state or the restored one',
  async (moment) => {
    const only = await host();
    await only.init();
    const request = await backUp(only);
    await write(only, 'later');
    const { setAside } = await only.node.restoreInPlace({ ...request, takesOver: true });
    const inData = (...names: string[]) => join(only.dataDir, ...names);
    await only.restart(undefined, async () => {
      const { recoveredAt } = JSON.parse(readFileSync(only.identityPath, 'utf8'));
      await mkdir(inData('restoring'));
      await rename(inData('raft'), inData('restoring', String(recoveredAt)));
      if (moment !== 'between the folders') await rename(join(setAside, 'raft'), inData('raft'));
      if (moment === 'before the identity') await cp(join(setAside, 'identity.json'), only.identityPath);
    });
    await write(only, 'after');
    const isRestored = moment !== 'before the identity';
    expect([has(only, 'later'), existsSync(join(setAside, 'raft'))]).toEqual([!isRestored, isRestored]);
  },
);

test("with autolock a restore needs today's key, keeps it, and leaves no key in clear", async () => {
  const { hosts, downgrade } = await found(1);
  const [only] = hosts;
  const request = await backUp(only);
  const first = await only.node.restoreInPlace({ ...request, takesOver: true });
  await changeCluster(only, (spec) => ({ spec: { ...spec, EncryptionConfig: { AutoLockManagers: true } } }));
  await until(() => JSON.parse(readFileSync(only.identityPath, 'utf8')).sealed !== undefined);
  const key = viewOf(only).cluster().unlockKey;
  await write(only, 'later');
  downgrade();
  await only.restart();
  await expect(only.node.restoreInPlace(request)).rejects.toThrow('tscluster unlock');
  await only.node.unlock(key);
  expect(isWaiting(only)).toBe(true);
  const second = await only.node.restoreInPlace(request);
  for (const folder of [only.dataDir, first.setAside, second.setAside])
    expect(readFileSync(join(folder, 'identity.json'), 'utf8')).not.toMatch(/PRIVATE KEY|dataKeys/);
  await only.restart();
  await only.node.unlock(key);
  await write(only, 'after');
  expect(viewOf(only).cluster().unlockKey).toBe(key);
});

test('a waiting manager that leaves sets its store aside', async () => {
  const { hosts, downgrade } = await found(1);
  await write(hosts[0], 'later');
  downgrade();
  await hosts[0].restart();
  await hosts[0].node.leave(true);
  expect(readdirSync(findAside(hosts[0]))).toEqual(['identity.json', 'raft']);
});
