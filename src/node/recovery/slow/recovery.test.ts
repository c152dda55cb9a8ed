/**
 * Real nodes lose their managers. The simulator has the same with faults and users
 * (`test/sim/recovery.test.ts`).
 */
import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { silentLog } from '../../../lib/log.ts';
import { realClock } from '../../../lib/real.ts';
import { freePort } from '../../../lib/testing/free-port.ts';
import type { NodeRole } from '../../../model/spec.ts';
import { IdentityStore } from '../../../pki/identity-store.ts';
import type { ClusterNode } from '../../member/cluster-node.ts';
import { Rediscovery } from '../../member/rediscovery.ts';
import { addresses, host, until } from '../../testing/host.ts';
import { verifyBackup } from '../verify-backup.ts';

// Many hosts have one for the Internet; the nodes are not there.
beforeEach(() => vi.stubEnv('https_proxy', 'http://127.0.0.1:1'));
afterEach(() => vi.unstubAllEnvs());

type Host = Awaited<ReturnType<typeof host>>;

function write({ node }: Host, Name: string) {
  return node.manager()?.call('config.create', { spec: { Name, Labels: {}, Data: 'eA==' } });
}

function has({ node }: Host, name: string): boolean {
  return node.manager()?.view.configByName(name) !== undefined;
}

function tokenOf({ node }: Host): string {
  return node.manager()?.view.cluster()?.rootCa.joinTokens.manager ?? '';
}

async function backupOf(node: ClusterNode): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of (await node.manager()?.backup()) ?? []) chunks.push(chunk);
  return Buffer.concat(chunks);
}

test('a manager goes on alone; the others come back together, join it, and keep what only they knew', async () => {
  const [one, two, three] = [await host(), await host(), await host()];
  await one.init();
  await two.join(one, 'manager');
  await three.join(one, 'manager');
  await until(() => one.node.manager()?.members().length === 3);
  await write(one, 'before');
  await until(() => has(three, 'before'));
  await expect(three.node.recover(addresses)).rejects.toMatchObject({ kind: 'failed_precondition' });
  await three.node.stop();
  await write(one, 'without-three'); // acknowledged by the other two
  await until(() => has(two, 'without-three'));
  await one.node.stop();
  await two.node.stop();
  await three.restart();
  await three.node.recover(addresses);
  await write(three, 'after');
  expect([has(three, 'before'), has(three, 'without-three')]).toEqual([true, false]);
  await Promise.all([one.restart(), two.restart()]); // a majority of what there was
  await until(() => [one, two].every((each) => has(each, 'after')));
  await until(() => three.node.manager()?.members().length === 3);
  expect([has(one, 'without-three'), has(two, 'without-three')]).toEqual([false, false]);
  const [kept = ''] = await readdir(join(one.dataDir, 'backups'));
  const last = await verifyBackup(await readFile(join(one.dataDir, 'backups', kept)), tokenOf(three));
  expect(last.count('config')).toBe(2);
  await write(one, 'in-the-end');
  await three.restart();
  await until(() => has(three, 'in-the-end'));
});

test('a backup starts the cluster on another machine, and a worker is back when it hears where', async () => {
  const [old, worker, machine] = [await host(), await host(), await host()];
  await old.init();
  const { nodeId } = await worker.join(old, 'worker');
  await write(old, 'kept');
  const [file, token] = [await backupOf(old.node), tokenOf(old)];
  const late = await host();
  const { nodeId: lateId } = await late.join(old, 'worker');
  expect((await verifyBackup(file, token)).count('node')).toBe(2);
  const restore = (secret: string) => machine.node.restore({ ...addresses, file, secret });
  await expect(restore(token)).rejects.toThrow(`still has a running manager (${old.addr})`);
  await old.node.stop();
  await expect(restore('SWMTKN-1-x')).rejects.toMatchObject({ kind: 'invalid' });
  expect(machine.node.info().state).toBe('inactive');
  const restored = await restore(`tscluster join --token ${token} ${old.addr}`);
  expect(machine.node.info()).toMatchObject({ state: 'active', role: 'manager', nodeId: restored.nodeId });
  expect(has(machine, 'kept')).toBe(true);
  await worker.join(machine, 'worker');
  await late.join(machine, 'worker'); // the backup does not know it
  const stateOf = (id: string) => machine.node.manager()?.view.get('node', id)?.status.state;
  await until(() => [nodeId, lateId].every((id) => stateOf(id) === 'ready'));
  await old.restart(); // it would lead the cluster as it was
  await until(() => machine.node.manager()?.members().length === 2);
  await until(() => has(old, 'kept') && old.node.manager()?.members().length === 2);
  await machine.restart();
  await until(() => has(machine, 'kept'));
});

test('a worker that finds no manager is found by one at an address that it never knew', async () => {
  const port = await freePort(); // managers and workers have the same one
  const [old, worker, machine] = [await host(), await host('127.0.0.2', port), await host('127.0.0.3', port)];
  await old.init();
  const { nodeId } = await worker.join(old, 'worker');
  const stateOf = ({ node }: Host) => node.manager()?.view.get('node', nodeId)?.status.state;
  await until(() => stateOf(old) === 'ready');
  const [file, secret] = [await backupOf(old.node), tokenOf(old)];
  await old.node.stop();
  await machine.node.restore({ ...addresses, file, secret });
  const states = new Set([stateOf(machine)]);
  machine.node.manager()?.onCommit(() => states.add(stateOf(machine)));
  await until(() => worker.node.info().managers.some(({ addr }) => addr === machine.addr));
  expect([...states]).toEqual(['ready']); // the tasks of a node that is down are replaced
});

async function setRole({ node }: Host, id: string, Role: NodeRole): Promise<void> {
  const current = () => node.manager()?.view.get('node', id) ?? expect.fail('no such node');
  await vi.waitFor(() => {
    const { spec, meta } = current();
    return node.manager()?.call('node.update', { id, version: meta.version, spec: { ...spec, Role } });
  }, 30_000);
  await until(() => current().role === Role);
}

test('an old manager that was removed after a restore elsewhere stops leading when it returns', async () => {
  const [old, machine] = [await host(), await host()];
  await old.init();
  const id = old.node.info().nodeId;
  const [file, secret] = [await backupOf(old.node), tokenOf(old)];
  await old.node.stop();
  await machine.node.restore({ ...addresses, file, secret });
  await setRole(machine, id, 'worker');
  await machine.node.manager()?.call('node.remove', { id, force: true });
  await old.restart();
  await until(() => old.node.info().error.includes('was removed') && old.node.manager() === undefined);
});

test('a node that was promoted after the backup follows the restored manager', async () => {
  const port = await freePort();
  const [old, promoted, machine] = [await host(), await host('127.0.0.2', port), await host('127.0.0.3', port)];
  await old.init();
  const { nodeId } = await promoted.join(old, 'worker');
  await until(() => old.node.manager()?.view.get('node', nodeId)?.status.state === 'ready');
  const [file, secret] = [await backupOf(old.node), tokenOf(old)];
  await setRole(old, nodeId, 'manager');
  await until(() => promoted.node.manager()?.members().length === 2);
  await Promise.all([old.node.stop(), promoted.node.stop()]);
  await machine.node.restore({ ...addresses, file, secret });
  await promoted.restart();
  await until(() => promoted.node.info().role === 'worker' && promoted.node.manager() === undefined);
  expect(promoted.node.info().managers).toMatchObject([{ addr: machine.addr }]);
});

test('a worker that claims a later recovery does not make the leader abandon its state', async () => {
  const port = await freePort();
  const [worker, manager] = [await host('127.0.0.2', port), await host('127.0.0.3', port)];
  await manager.init();
  const { nodeId } = await worker.join(manager, 'worker');
  await until(() => manager.node.manager()?.view.get('node', nodeId)?.status.state === 'ready');
  await worker.node.stop();
  await manager.node.recover(addresses);
  const stored = (await new IdentityStore(join(worker.dataDir, 'identity.json')).load()) ?? expect.fail('no identity');
  let calls = 0;
  const liar = new Rediscovery({
    identity: () => ({ ...stored, recoveredAt: Date.now() + 1 }),
    clusterId: manager.node.info().clusterId,
    isConnected: () => false,
    onGroup: () => calls++,
    clock: realClock,
    log: silentLog,
  });
  liar.start();
  onTestFinished(() => liar.stop());
  await until(() => calls >= 2 || manager.node.manager() === undefined);
  await write(manager, 'after');
  expect(has(manager, 'after')).toBe(true);
});

test('the last manager leaves only once it has saved the state', async () => {
  const last = await host();
  await last.init();
  await write(last, 'newest');
  await writeFile(join(last.dataDir, 'backups'), 'in the way');
  await expect(last.node.leave(true)).rejects.toThrow('this node stays in its cluster');
  await rm(join(last.dataDir, 'backups'));
  const { file = '', token = '' } = (await last.node.leave(true)) ?? {};
  await last.node.restore({ ...addresses, file: await readFile(file), secret: token });
  expect(has(last, 'newest')).toBe(true);
});

test('a recovery with an address that is taken leaves the manager as it was', async () => {
  const [manager, other] = [await host(), await host()];
  await Promise.all([manager.init(), other.init()]);
  await expect(manager.node.recover({ listenAddr: other.addr, advertiseAddr: other.addr })).rejects.toThrow(other.addr);
  await write(manager, 'after');
  await manager.restart();
  await until(() => has(manager, 'after'));
});

test('a manager that lost its log refuses to recover, and still starts afterwards', async () => {
  const manager = await host();
  await manager.init();
  await manager.node.stop();
  await rm(join(manager.dataDir, 'raft'), { recursive: true });
  await manager.restart();
  await expect(manager.node.recover(addresses)).rejects.toThrow('tscluster restore');
  await manager.restart();
});

test('a manager that gives up its state sends one message, with the file that has it', async () => {
  const texts: string[] = [];
  const send = async ({ body }) => ({ status: texts.push(JSON.parse(body).text) && 200 });
  const [old, machine] = [await host(undefined, undefined, { send }), await host()];
  await old.init();
  const [file, secret] = [await backupOf(old.node), tokenOf(old)];
  const backend = old.node.manager();
  await backend.call('secret.create', { spec: { Name: 'chat', Labels: {}, Data: btoa('https://chat.test/') } });
  await vi.waitFor(() => {
    const { spec, meta } = backend.view.cluster();
    const Labels = { 'tscluster.notify': 'chat' };
    return backend.call('cluster.update', { version: meta.version, spec: { ...spec, Labels } });
  }, 30_000);
  await old.node.stop();
  await machine.node.restore({ ...addresses, file, secret });
  await old.restart();
  await until(() => old.node.manager()?.members().length === 2);
  const told = texts.filter((text) => text.includes('given up its own state'));
  expect(told).toHaveLength(1);
  const kept = await readFile(/\S+\.backup$/.exec(told[0])[0]);
  expect((await verifyBackup(kept, secret)).count('secret')).toBe(1);
});
