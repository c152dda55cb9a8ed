import { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { readFile, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { GrpcTransport } from 'raft-ts/grpc';
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { realClock, realRandom } from '../../../lib/real.ts';
import { freePort } from '../../../lib/testing/free-port.ts';
import { raftRuntime } from '../../../manager/raft/runtime.ts';
import { newUnlockKey, unlockIdentity } from '../../../pki/autolock.ts';
import { createRequest, generateKey, issueNodeCertificate, subjectOf } from '../../../pki/certificate.ts';
import { issuerOfRoot } from '../../../pki/facts.ts';
import type { Authority } from '../../../pki/issue.ts';
import { parseJoinToken } from '../../../pki/join-token.ts';
import { prove } from '../../../pki/proof.ts';
import type { StoredIdentity } from '../../../pki/stored-identity.ts';
import { dialWithToken, GrpcDialer } from '../../../rpc/client.ts';
import { clientCredentials, managerServerName } from '../../../rpc/credentials.ts';
import { host, hurried, initRequest, until } from '../../testing/host.ts';
import type { ClusterNode } from '../cluster-node.ts';
import { hostAddresses } from '../system.ts';

type Host = Awaited<ReturnType<typeof host>>;

// Many hosts have one for the Internet; the nodes are not there.
beforeEach(() => vi.stubEnv('https_proxy', 'http://127.0.0.1:1'));
afterEach(() => vi.unstubAllEnvs());

/** As `node update --role`, at the manager `at`; resolves once the cluster has made it so. */
async function desireRole(at: { node: ClusterNode }, nodeId: string, Role: 'manager' | 'worker'): Promise<void> {
  const tryOnce = async () => {
    const node = at.node.manager()?.view.get('node', nodeId);
    if (node === undefined) throw new Error('the node is not known');
    const request = { id: nodeId, version: node.meta.version, spec: { ...node.spec, Role } };
    await at.node.manager()?.call('node.update', request);
  };
  await tryOnce().catch(tryOnce); // its state was written in between
  await until(() => at.node.manager()?.view.get('node', nodeId)?.role === Role);
}

function raftIdOf(at: { node: ClusterNode }, nodeId: string): number | undefined {
  const members = at.node.manager()?.members() ?? [];
  return members.find((member) => member.nodeId === nodeId)?.raftId;
}

function rootOf({ node }: { node: ClusterNode }): Authority {
  return node.manager()?.view.cluster()?.rootCa ?? expect.fail();
}

/** While a node is off: the last certificate that it reported has run out, too. */
async function reportExpired({ identityPath }: Host, to: Host, nodeId: string): Promise<void> {
  const stored = () => to.node.manager()?.view.get('node', nodeId) ?? expect.fail();
  const known = stored().description ?? expect.fail();
  const description = { ...known, certificate: { ...(known.certificate ?? expect.fail()), expiresAt: 1 } };
  const peer = new GrpcDialer(JSON.parse(await readFile(identityPath, 'utf8')), realClock).dial(to.addr);
  const session = peer.openSession();
  session.onMessage(({ kind }) => kind === 'welcome' && session.send({ kind: 'leaving' }));
  session.send({ kind: 'hello', description, addr: '' });
  await until(() => stored().description?.certificate?.expiresAt === 1 && stored().status.state !== 'ready');
  peer.close();
}

/** While a node is off: its certificate ended a minute ago. */
async function expire({ identityPath }: { identityPath: string }, root: Authority): Promise<void> {
  const identity = JSON.parse(await readFile(identityPath, 'utf8')) as StoredIdentity;
  const subject = subjectOf(new X509Certificate(identity.certPem));
  const request = { ...subject, csrPem: createRequest(identity.keyPem), now: realClock.now(), lifeMs: -60_000 };
  await writeFile(identityPath, JSON.stringify({ ...identity, certPem: issueNodeCertificate(root, request) }));
}

describe('address plan', () => {
  test('what is asked for at init is kept in the cluster; the rest suits this host', async () => {
    const { node } = await host();
    const network = { addressPools: ['10.221.0.0/16'], subnetSize: 26, ingressPool: '10.222.0.0/16' };
    await node.init({ ...initRequest, network });
    expect(node.manager()?.view.cluster()?.network).toMatchObject({ ...network, dataPathPort: 4789 });
  });

  test('a pool that this host is on is refused before anything is made', async () => {
    const { node, identityPath } = await host();
    const own = hostAddresses()[0];
    if (own === undefined) return;
    const refused = node.init({ ...initRequest, network: { addressPools: [`${own.address}/16`] } });
    await expect(refused).rejects.toThrow(`which interface ${own.name} of this host is on`);
    expect([node.info().state, existsSync(identityPath)]).toEqual(['inactive', false]);
  });
});

describe('a node', () => {
  test('that cannot listen is no member afterwards, and can found a cluster once it can', async () => {
    const one = await host();
    const squatter = createServer();
    await new Promise<void>((resolve) => squatter.listen(Number(one.addr.split(':')[1]), '127.0.0.1', resolve));
    await expect(one.init()).rejects.toMatchObject({ kind: 'failed_precondition' });
    expect(existsSync(one.identityPath)).toBe(false);
    expect(one.node.info().state).toBe('inactive');
    await new Promise((resolve) => squatter.close(resolve));
    await one.init();
    expect(one.node.info().state).toBe('active');
  });

  test('that founded a cluster goes on with it after a restart, and founds no second one when its log is gone', async () => {
    const one = await host();
    const { nodeId } = await one.init();
    await one.restart();
    await until(() => one.node.manager()?.view.get('node', nodeId) !== undefined);
    await one.node.stop();
    await rm(join(one.dataDir, 'raft'), { recursive: true });
    await one.restart();
    expect(
      one.node
        .manager()
        ?.members()
        .some((member) => member.leader),
    ).toBe(false);
  });

  test('whose log is lost joins again as another member, and founds nothing', async () => {
    const [one, two, three] = [await host(), await host(), await host()];
    await one.init();
    const { nodeId } = await two.join(one, 'manager');
    await three.join(one, 'manager');
    await until(() => one.node.manager()?.members().length === 3);
    const before = raftIdOf(one, nodeId) ?? 0;
    await two.restart(realClock, () => rm(join(two.dataDir, 'raft'), { recursive: true }));
    await until(() => (raftIdOf(one, nodeId) ?? 0) > before);
    await until(() => two.node.manager()?.view.get('node', nodeId)?.manager?.raftId === raftIdOf(one, nodeId));
    expect(one.node.manager()?.members()).toHaveLength(3);
  });

  test('catches up with a leader that joined after the end of its log', async () => {
    const [one, behind, three] = [await host(), await host(), await host()];
    await one.init();
    const { nodeId } = await three.join(one, 'manager');
    await behind.join(one, 'manager');
    await behind.restart(realClock, async () => {
      for (const late of [await host(), await host()]) await late.join(one, 'manager');
      await desireRole(one, nodeId, 'worker');
      await one.restart(); // hands the leadership to one of the late managers
    });
    await until(() => behind.node.manager()?.view.get('node', nodeId)?.role === 'worker');
    expect(behind.node.manager()?.members()).toHaveLength(4);
  });

  test('that is unreachable at its advertised address does not join, and its error names the address', async () => {
    const [one, two] = [await host(), await host()];
    await one.init();
    const wrong = `127.0.0.1:${await freePort()}`;
    await two.restart(hurried);
    await expect(two.join(one, 'manager', wrong)).rejects.toMatchObject({
      kind: 'unavailable',
      message: `this manager has not heard from a leader yet: can the other managers reach it at ${wrong}?`,
    });
    expect([two.node.info().state, existsSync(two.identityPath)]).toEqual(['inactive', false]);
    expect(one.node.manager()?.members()).toHaveLength(1);
  });

  test('that joins as a manager where it cannot listen leaves no member behind', async () => {
    const [one, two] = [await host(), await host()];
    await one.init();
    const squatter = createServer();
    await new Promise<void>((resolve) => squatter.listen(Number(two.addr.split(':')[1]), '127.0.0.1', resolve));
    await expect(two.join(one, 'manager')).rejects.toMatchObject({ kind: 'failed_precondition' });
    await new Promise((resolve) => squatter.close(resolve));
    expect(one.node.manager()?.members()).toHaveLength(1);
    expect([...(one.node.manager()?.view.list('node') ?? [])]).toHaveLength(1); // nor an entry without a node behind it
  });

  test('that was removed while it was away stops its tasks, says what to do, and may join again', async () => {
    const [one, two] = [await host(), await host()];
    await one.init();
    const { nodeId } = await two.join(one, 'worker');
    await two.node.stop();
    await one.node.manager()?.call('node.remove', { id: nodeId, force: true });
    await two.restart();
    await until(() => two.node.info().state === 'error');
    expect(two.node.info().error).toMatch(/was removed from the cluster/);
    expect(two.node.info().error).toContain(`"tscluster leave --force --node ${nodeId}"`);
    expect(two.node.info().nodeId).toBe(nodeId);
    await two.restart();
    expect(two.node.info().state).toBe('error');
    await two.node.leave(true);
    expect(two.node.info()).toMatchObject({ state: 'inactive', error: '' });
    await two.join(one, 'worker');
    expect(two.node.info().state).toBe('active');
  });

  test('reports who signed its certificate, what it trusts, and until when', async () => {
    const one = await host();
    const { nodeId } = await one.init();
    const certificate = () => one.node.manager()?.view.get('node', nodeId)?.description?.certificate;
    await until(() => certificate() !== undefined);
    const rootPem = one.node.manager()?.view.cluster()?.rootCa.certPem ?? '';
    expect(certificate()).toMatchObject({ ...issuerOfRoot(rootPem), trustRoot: rootPem });
    expect(certificate()?.expiresAt).toBeGreaterThan(realClock.now() + 89 * 24 * 3600_000);
  });

  test('whose certificate ran out while it was away gets a new one with the old key, and is back by itself', async () => {
    const [one, two] = [await host(), await host()];
    await one.init();
    const { nodeId } = await two.join(one, 'worker');
    await two.restart(realClock, async () => {
      await reportExpired(two, one, nodeId);
      await expire(two, rootOf(one));
    });
    expect(two.node.info()).toMatchObject({
      state: 'error',
      error: expect.stringContaining('its containers continue'),
    });
    await until(() => two.node.info().state === 'active');
    await until(() => one.node.manager()?.view.get('node', nodeId)?.status.state === 'ready');
  });

  test('starts again with all others after they were off until every certificate had run out', async () => {
    const hosts = [await host(), await host(), await host()] as const;
    const [one, two, three] = hosts;
    await one.init();
    await two.join(one, 'manager');
    await three.join(one, 'manager');
    const root = rootOf(one);
    for (const { node } of hosts) await node.stop();
    await Promise.all(hosts.map((each) => each.restart(realClock, () => expire(each, root))));
    const stateOf = ({ node }: { node: ClusterNode }) =>
      [node.info().state, two.node.manager()?.view.get('node', node.info().nodeId)?.status.state].join();
    await until(() => hosts.every((each) => stateOf(each) === 'active,ready'));
  });

  test('that was demoted while it was away is taken out of the group, and comes back as a worker', async () => {
    const [one, two, three] = [await host(), await host(), await host()];
    await one.init();
    const { nodeId } = await two.join(one, 'manager');
    await three.join(one, 'manager');
    await until(() => one.node.manager()?.members().length === 3);
    await two.node.stop();
    await desireRole(one, nodeId, 'worker');
    expect(one.node.manager()?.members()).toHaveLength(2);
    await two.restart();
    await until(() => two.node.info().role === 'worker' && two.node.manager() === undefined);
    expect(two.node.info()).toMatchObject({ nodeId, state: 'active' });
    await until(() => one.node.manager()?.view.get('node', nodeId)?.status.state === 'ready');
    expect(one.node.manager()?.members()).toHaveLength(2);
  });

  test.each([
    ['worker', 'worker'],
    ['manager', 'worker'],
    ['manager', 'manager'],
  ] as const)('that was off as a %s while all managers were replaced returns as a %s', async (before, after) => {
    const port = await freePort(); // the leader calls a worker on the port that it has itself
    const [away, ...others] = await Promise.all([2, 3, 4, 5, 6].map((last) => host(`127.0.0.${last}`, port)));
    const count = before === 'worker' ? 1 : 2;
    const [old, next] = [others.slice(0, count), others.slice(count, 2 * count)];
    await old[0].init();
    for (const manager of old.slice(1)) await manager.join(old[0], 'manager');
    const { nodeId } = await away.join(old[0], before);
    await until(() => old[0].node.manager()?.view.get('node', nodeId)?.status.state === 'ready');
    const stored = () => next[0].node.manager()?.view.get('node', nodeId);
    await away.restart(realClock, async () => {
      for (const manager of next) await manager.join(old[0], 'manager');
      if (after !== before) await desireRole(next[0], nodeId, after);
      // The former managers stay, as workers.
      for (const { node } of old.toReversed()) await desireRole(next[0], node.info().nodeId, 'worker');
      await until(() => old.every(({ node }) => node.manager() === undefined) && stored().status.state !== 'ready');
    });
    await until(() => stored().status.state === 'ready' && away.node.info().role === after);
    const viewOfAway = () => away.node.manager()?.view;
    if (after === 'worker') await until(() => viewOfAway() === undefined);
    else await until(() => viewOfAway()?.get('node', old[0].node.info().nodeId)?.role === 'worker');
  });

  test('that was demoted and promoted again while it was away comes back as another member of the group', async () => {
    const [one, two, three] = [await host(), await host(), await host()];
    await one.init();
    const { nodeId } = await two.join(one, 'manager');
    await three.join(one, 'manager');
    await until(() => one.node.manager()?.members().length === 3);
    const idOf = () => raftIdOf(one, nodeId);
    const before = idOf() ?? 0;
    await two.node.stop();
    await desireRole(one, nodeId, 'worker');
    await desireRole(one, nodeId, 'manager');
    await two.restart();
    await until(() => (idOf() ?? 0) > before);
    await until(
      () =>
        two.node
          .manager()
          ?.members()
          .some((member) => member.leader) === true,
    );
    await until(() => two.node.manager()?.view.get('node', nodeId)?.manager?.raftId === idOf());
  });

  test('that is promoted becomes a manager as soon as nothing stands in the way, and a worker again when demoted', async () => {
    const [one, two] = [await host(), await host()];
    await one.init();
    const { nodeId } = await two.join(one, 'worker');
    const setRole = async (Role: 'manager' | 'worker') => {
      const node = one.node.manager()?.view.get('node', nodeId);
      if (node === undefined) throw new Error('the node is not known');
      const request = { id: nodeId, version: node.meta.version, spec: { ...node.spec, Role } };
      await one.node.manager()?.call('node.update', request);
    };
    const squatter = createServer();
    await new Promise<void>((resolve) => squatter.listen(Number(two.addr.split(':')[1]), '127.0.0.1', resolve));
    await setRole('manager');
    await until(() => two.warnings.includes('change of role has to wait')); // the certificate is there, the port is not
    await new Promise((resolve) => squatter.close(resolve));
    await until(() => two.node.manager() !== undefined && one.node.manager()?.members().length === 2);
    await setRole('worker');
    await until(() => two.node.manager() === undefined && two.node.info().role === 'worker');
    await until(() => !existsSync(join(two.dataDir, 'raft')));
    expect(one.node.manager()?.members()).toHaveLength(1);
  });

  test('that was demoted commands nothing with a copy of its old identity', async () => {
    const [one, two] = [await host(), await host()];
    await one.init();
    const { nodeId } = await two.join(one, 'manager');
    await until(() => one.node.manager()?.members().length === 2);
    const stolen = JSON.parse(readFileSync(two.identityPath, 'utf8')) as StoredIdentity;
    await desireRole(one, nodeId, 'worker');
    const thief = new GrpcTransport({
      id: 99,
      cluster: one.node.info().clusterId ?? '',
      runtime: raftRuntime(realClock, realRandom),
      credentials: clientCredentials(stolen),
      channelOptions: { 'grpc.ssl_target_name_override': managerServerName },
    });
    onTestFinished(() => thief.close());
    thief.setPeers(new Map([[1, one.addr]]));
    const head = { from: 99, to: 1, term: 50 };
    const conf = { voters: [99], outgoing: [], learners: [], learnersNext: [], autoLeave: false };
    const refused = new Promise<unknown>((resolve) => thief.onUnreachable(resolve));
    thief.send(1, [{ type: 'heartbeat', ...head, commit: 0, read: 0 }]);
    await refused;
    const snapshot = {
      type: 'snapshot',
      ...head,
      epoch: 0,
      snapshot: { index: 1000, term: 49, id: 'x', conf },
    } as const;
    const content = async function* () {
      yield Buffer.from('a state of its own');
    };
    await expect(thief.sendSnapshot(snapshot, content(), new AbortController().signal)).rejects.toThrow(
      'may not do that',
    );
    expect(one.node.manager()?.members()).toMatchObject([{ raftId: 1, leader: true }]);
  });

  test('that leads stops in good order, and the last one does when no majority is left', async () => {
    const [one, two, three] = [await host(), await host(), await host()];
    await one.init();
    await two.join(one, 'manager');
    await three.join(one, 'manager');
    await until(() => three.node.manager()?.members().length === 3);
    for (const { node } of [one, two, three]) await node.stop();
  });

  test('that leads and leaves is taken out of the group, and may join again only when it is gone', async () => {
    const [one, two] = [await host(), await host()];
    await one.init();
    await two.join(one, 'manager');
    await until(() => two.node.manager()?.members().length === 2);
    await expect(one.node.leave(false)).rejects.toMatchObject({ kind: 'unavailable' });
    const leaving = one.node.leave(true);
    await expect(one.join(two, 'worker')).rejects.toThrow('joining or leaving');
    await leaving;
    expect(one.node.info().state).toBe('inactive');
    expect(existsSync(one.identityPath)).toBe(false);
    await until(() => two.node.manager()?.members().length === 1);
    await one.join(two, 'worker');
    expect(one.node.info().role).toBe('worker');
  });
});

describe('autolock', () => {
  type Host = Awaited<ReturnType<typeof host>>;
  const keyAt = async (at: Host) => (await at.node.manager()?.call('cluster.unlockKey', {}))?.unlockKey ?? '';
  const lockedInit = { ...initRequest, spec: { EncryptionConfig: { AutoLockManagers: true } } };

  async function setAutolock(at: Host, AutoLockManagers: boolean, rotateUnlockKey = false): Promise<string> {
    const cluster = at.node.manager()?.view.cluster();
    if (cluster === undefined) throw new Error('the cluster is not known');
    const spec = { ...cluster.spec, EncryptionConfig: { AutoLockManagers } };
    const rotate = { rotateWorkerToken: false, rotateManagerToken: false, rotateUnlockKey };
    await at.node.manager()?.call('cluster.update', { version: cluster.meta.version, spec, ...rotate });
    return keyAt(at);
  }

  /** On its disk: sealed or not, with one data key. */
  const isSealed = (at: Host, key: string) => {
    const text = readFileSync(at.identityPath, 'utf8');
    if (!text.includes('"sealed"')) return false;
    const { raft } = unlocked(text, key) ?? {};
    return raft?.dataKeys.length === 1;
  };
  const unlocked = (text: string, key: string) => {
    try {
      return unlockIdentity(JSON.parse(text) as StoredIdentity, key);
    } catch {
      return undefined;
    }
  };

  async function group(): Promise<[Host, Host, Host]> {
    const hosts: [Host, Host, Host] = [await host(), await host(), await host()];
    const [one, two, three] = hosts;
    await one.init();
    await two.join(one, 'manager');
    await three.join(one, 'manager');
    await until(() => one.node.manager()?.members().length === 3);
    return hosts;
  }

  test('a manager starts locked, its tasks go on, and the right key alone lets it go on', async () => {
    const one = await host();
    await expect(one.node.unlock('x')).rejects.toMatchObject({ kind: 'unavailable' });
    const { nodeId } = await one.node.init(lockedInit);
    const key = await keyAt(one);
    await expect(one.node.unlock(key)).rejects.toMatchObject({ kind: 'conflict', message: 'swarm is not locked' });
    const spec = { Name: 'web', Labels: {}, TaskTemplate: { ContainerSpec: { Image: 'nginx' } }, Mode: {} };
    await one.node.manager()?.call('service.create', { spec });
    await until(() => one.node.info().containers.running === 1);
    await one.restart();
    expect(one.node.info()).toMatchObject({ nodeId, state: 'locked', error: '', containers: { running: 1 } });
    expect(one.node.manager()).toBeUndefined();
    await expect(one.node.unlock('nonsense')).rejects.toMatchObject({ kind: 'invalid' });
    const wrong = expect(one.node.unlock(newUnlockKey(realRandom))).rejects;
    await wrong.toMatchObject({ kind: 'unauthenticated', message: expect.stringContaining('invalid key') });
    expect(one.node.info().state).toBe('locked');
    await one.node.unlock(key);
    expect(one.node.info()).toMatchObject({ nodeId, state: 'active', containers: { running: 1 } });
    expect([...(one.node.manager()?.view.list('task') ?? [])]).toHaveLength(1); // the same one, not replaced
  });

  test('a locked manager whose port is taken stays locked, and can be unlocked when it is free', async () => {
    const one = await host();
    await one.node.init(lockedInit);
    const key = await keyAt(one);
    await one.restart();
    const squatter = createServer();
    await new Promise<void>((resolve) => squatter.listen(Number(one.addr.split(':')[1]), '127.0.0.1', resolve));
    await expect(one.node.unlock(key)).rejects.toMatchObject({ kind: 'failed_precondition' });
    expect(one.node.info().state).toBe('locked');
    await new Promise((resolve) => squatter.close(resolve));
    await one.node.unlock(key);
    expect(one.node.info().state).toBe('active');
  });

  test('a locked manager leaves only by force, and can found a cluster afterwards', async () => {
    const one = await host();
    await one.node.init(lockedInit);
    await one.restart();
    await expect(one.node.leave(false)).rejects.toThrow('Swarm is encrypted and locked.');
    await one.node.leave(true);
    expect(one.node.info().state).toBe('inactive');
    await one.init();
    expect(one.node.info().state).toBe('active');
  });

  test('a manager that was removed needs no key to leave', async () => {
    const one = await host();
    await one.node.init(lockedInit);
    await one.node.stop();
    const stored = JSON.parse(await readFile(one.identityPath, 'utf8')) as StoredIdentity;
    await writeFile(one.identityPath, JSON.stringify({ ...stored, removed: true }));
    await one.restart();
    expect(one.node.info()).toMatchObject({ state: 'error', error: expect.stringContaining('was removed') });
    await one.node.leave(false);
    expect(one.node.info().state).toBe('inactive');
  });

  test('managers that were off while autolock came, changed or went follow at their next start', async () => {
    const [one, two, three] = await group();
    await three.node.stop();
    const first = await setAutolock(one, true);
    await until(() => isSealed(one, first) && isSealed(two, first));
    await three.restart();
    expect(three.node.info().state).toBe('active'); // once
    await until(() => isSealed(three, first));
    await three.restart();
    expect(three.node.info().state).toBe('locked');
    const second = await setAutolock(one, true, true);
    expect(second).not.toBe(first);
    expect(await keyAt(two)).toBe(second);
    await until(() => isSealed(two, second));
    await expect(three.node.unlock(second)).rejects.toThrow('needs the one before');
    await three.node.unlock(first);
    await until(() => isSealed(three, second));
    await three.restart();
    await setAutolock(one, false);
    await until(() => !readFileSync(two.identityPath, 'utf8').includes('"sealed"'));
    await three.node.unlock(second); // once
    await until(() => !readFileSync(three.identityPath, 'utf8').includes('"sealed"'));
    await three.restart();
    expect(three.node.info().state).toBe('active');
  });

  test('a worker is never locked, a promoted one and a new manager are, a demoted one is not', async () => {
    const [one, two, three] = [await host(), await host(), await host()];
    await one.node.init(lockedInit);
    const key = await keyAt(one);
    const { nodeId } = await two.join(one, 'worker');
    await two.restart();
    expect(two.node.info()).toMatchObject({ state: 'active', role: 'worker' });
    await expect(two.node.unlock(key)).rejects.toMatchObject({ kind: 'unavailable' });
    await three.join(one, 'manager');
    await desireRole(one, nodeId, 'manager');
    await until(() => isSealed(two, key) && isSealed(three, key));
    await until(() => one.node.manager()?.members().length === 3);
    await two.restart();
    expect(two.node.info().state).toBe('locked');
    await two.node.unlock(key);
    await desireRole(one, nodeId, 'worker');
    await until(() => two.node.info().role === 'worker' && !existsSync(join(two.dataDir, 'raft')));
    await two.restart();
    expect(two.node.info()).toMatchObject({ state: 'active', role: 'worker' });
  });
});

describe('a thief', () => {
  test('who has a manager’s identity, the root’s key and the tokens is out when that node is removed and the root has rotated', async () => {
    const [first, second] = [await host(), await host()];
    await first.init();
    await second.join(first, 'manager');
    const manager = () => first.node.manager() ?? expect.fail();
    const clusterNow = () => manager().view.cluster() ?? expect.fail();
    const { id: clusterId, rootCa: root } = clusterNow();
    const stolen = JSON.parse(await readFile(second.identityPath, 'utf8')) as StoredIdentity;
    const [nodeId, secondId] = [first.node.info().nodeId, second.node.info().nodeId];
    const keyPem = generateKey();
    const request = { csrPem: createRequest(keyPem), nodeId, role: 'manager', clusterId } as const;
    const forged = { keyPem, certPem: issueNodeCertificate(root, { ...request, now: Date.now(), lifeMs: 1e9 }) };
    const dial = (identity: typeof forged) =>
      new GrpcDialer({ ...identity, caPem: clusterNow().rootCa.certPem }, realClock).dial(first.addr);
    const open = dial(forged);
    onTestFinished(() => open.close());
    await expect(open.call('cluster.unlockKey', {})).resolves.toBeDefined();

    await desireRole(first, secondId, 'worker');
    await second.node.stop();
    await manager().call('node.remove', { id: secondId, force: true });
    const { meta, spec } = clusterNow();
    const rotated = { ...spec, CAConfig: { ...spec.CAConfig, ForceRotate: 1 } };
    const keep = { rotateWorkerToken: false, rotateManagerToken: false, rotateUnlockKey: false };
    await manager().call('cluster.update', { version: meta.version, spec: rotated, ...keep });
    const trusted = () => manager().view.get('node', nodeId)?.description?.certificate?.trustRoot;
    await until(() => clusterNow().rootCa.certPem !== root.certPem && trusted() === clusterNow().rootCa.certPem);

    const refused = { kind: 'unauthenticated' };
    for (const identity of [forged, stolen]) {
      const peer = dial(identity);
      await expect(peer.call('cluster.unlockKey', {})).rejects.toMatchObject(refused);
      const proof = prove(request.csrPem, identity);
      const renewal = { csrPem: request.csrPem, token: '', availability: '', proof };
      await expect(peer.issueCertificate(renewal)).rejects.toMatchObject(refused);
      peer.close();
    }
    await expect(open.call('cluster.unlockKey', {})).rejects.toBeDefined();
    for (const token of Object.values(root.joinTokens))
      await expect(dialWithToken(first.addr, parseJoinToken(token), realClock)).rejects.toThrow(
        'remote CA does not match',
      );
  });
});
