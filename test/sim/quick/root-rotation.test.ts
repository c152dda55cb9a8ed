/**
 * The root is replaced while the leader fails and a node is off: no node is locked out, and no
 * container notices.
 */
import { describe, expect, test } from 'vitest';
import { VirtualClock } from '../../../src/lib/testing/virtual-clock.ts';
import { signerOf } from '../../../src/manager/ca/rotation.ts';
import type { Cluster } from '../../../src/model/objects.ts';
import { createRequest, generateKey, issueNodeCertificate } from '../../../src/pki/certificate.ts';
import { issuerOfRoot } from '../../../src/pki/facts.ts';
import { createAuthority } from '../../../src/pki/root.ts';
import { memoryDescription } from '../../../src/worker/executor/memory.ts';
import { listSeeds } from '../../support/tier.ts';
import { clusterId } from '../dialer.ts';
import { World } from '../world.ts';

const seeds = listSeeds(3, 8);
const root = createAuthority(new VirtualClock().now());

function clusterOf(world: World): Cluster | undefined {
  return world.leader()?.process?.store.view.cluster();
}

/**
 * Managers have no agent here that would renew their certificates: they show what they would have
 * by now.
 */
async function managersFollow(world: World): Promise<void> {
  const { store } = world.leader()?.process ?? expect.fail();
  await store.transact((tx) => {
    const signer = signerOf(tx.cluster()?.rootCa ?? expect.fail());
    for (const { name } of world.managers) {
      const node = tx.get('node', name) ?? expect.fail();
      const certificate = { ...issuerOfRoot(signer.certPem), trustRoot: '', validFrom: 0, expiresAt: 0 };
      tx.update('node', { ...node, description: { ...memoryDescription, certificate } });
    }
  });
}

/** A certificate as a manager has it at this moment. */
function managerCertificate(world: World, { rootCa }: Cluster): string {
  const signer = signerOf(rootCa);
  const request = { csrPem: createRequest(generateKey()), nodeId: 'm1', role: 'manager', clusterId } as const;
  return issueNodeCertificate(signer, { ...request, now: world.clock.now(), lifeMs: 3600_000 }) + signer.crossPem;
}

describe('a rotation of the root', () => {
  test.each(seeds)('waits for a node that is off, over a change of leader (seed %i)', async (seed) => {
    const world = new World(seed, { root });
    await world.setUp();
    const away = world.agents[seed % world.agents.length] ?? expect.fail();
    const others = world.agents.filter((agent) => agent !== away);
    const containers = () =>
      others.flatMap(({ executor }) => executor.running().map((id) => `${id} started ${executor.starts(id)} times`));
    const before = containers();
    const joinTokens = clusterOf(world)?.rootCa.joinTokens;
    const assertOpenToAll = () => {
      const cluster = clusterOf(world);
      if (cluster === undefined) return;
      const manager = managerCertificate(world, cluster);
      for (const { name, identity } of world.agents)
        expect([name, identity?.trouble(cluster.rootCa, manager)]).toEqual([name, undefined]);
    };
    away.crash(); // its containers go on
    let isBegun = false;
    world.run(world.client.rotateRoot().then(() => void (isBegun = true)));
    await world.until(() => (isBegun ? undefined : 'no rotation'), 20_000);
    assertOpenToAll();
    await world.pass(seed * 20);
    world.leader()?.crash();
    for (const manager of world.managers) world.run(manager.start());
    await world.until(
      () => (others.every(({ identity }) => identity?.renewals === 1) ? undefined : 'nodes are behind'),
      60_000,
    );
    assertOpenToAll();
    await world.until(() => (clusterOf(world) === undefined ? 'nobody leads' : undefined), 60_000);
    world.run(managersFollow(world));
    await world.pass(10_000);
    expect(clusterOf(world)?.rootCa).toMatchObject({ certPem: root.certPem, joinTokens });
    away.start();
    await world.until(() => (clusterOf(world)?.rootCa.rotation === undefined ? undefined : 'it goes on'), 60_000);
    assertOpenToAll();
    const next = clusterOf(world)?.rootCa.certPem;
    const alone = () => world.agents.every(({ identity }) => identity?.trustRoot === next);
    await world.until(() => (alone() ? undefined : 'a node trusts the old root'), 20_000);
    expect(next).not.toBe(root.certPem);
    expect(world.agents.map(({ identity }) => identity?.renewals)).toEqual(world.agents.map(() => 1));
    await world.until(() => world.unfinished(), 60_000);
    expect(containers()).toEqual(expect.arrayContaining(before));
    world.judge();
  });
});
