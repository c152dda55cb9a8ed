import { describe, expect, test } from 'vitest';
import { silentLog } from '../../lib/log.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { defaultClusterSpec } from '../../model/defaults.ts';
import type { Cluster, NodeCertificate, RootCa } from '../../model/objects.ts';
import { issuerOfRoot } from '../../pki/facts.ts';
import type { Authority } from '../../pki/issue.ts';
import { createAuthority } from '../../pki/root.ts';
import { memoryDescription } from '../../worker/executor/memory.ts';
import { createStore } from '../store/store.ts';
import { newNode } from './ca.ts';
import { changedRoot } from './rotation.ts';
import { Rotation } from './rotation-loop.ts';

const now = Date.UTC(2026, 0, 1);
const [one, two, three] = [createAuthority(now), createAuthority(now), createAuthority(now)];
const present: RootCa = { ...one, joinTokens: { worker: 'w', manager: 'm' } };

function shown({ certPem }: Authority): NodeCertificate {
  return { ...issuerOfRoot(certPem), trustRoot: '', validFrom: 0, expiresAt: 0 };
}

/**
 * Nodes a and b with certificates of the present root, a rotation to the second one, and the loop.
 */
async function rotating() {
  const clock = new VirtualClock();
  const store = createStore({ proposer: null, now: () => clock.now(), defer: (run) => clock.defer(run) });
  const settle = () => clock.advance(10);
  await store.transact((tx) => {
    const cluster = { id: 'c', spec: defaultClusterSpec, rootCa: changedRoot(present, two, now) };
    tx.create('cluster', { ...cluster, removedNodes: {}, nextRaftId: 2 });
    for (const id of ['a', 'b']) tx.create('node', newNode(id, 'worker', 'active', now));
  });
  const cluster = (): Cluster => store.view.cluster() ?? expect.fail();
  const renewed = async (id: string, root: Authority) => {
    await store.transact((tx) => {
      const node = tx.get('node', id) ?? expect.fail();
      tx.update('node', { ...node, description: { ...memoryDescription, certificate: shown(root) } });
    });
    await settle();
  };
  const change = async (given: Authority | undefined) => {
    await store.transact((tx) => {
      const before = tx.cluster() ?? expect.fail();
      tx.update('cluster', { ...before, rootCa: changedRoot(before.rootCa, given, now) });
    });
    await settle();
  };
  const lead = async () => {
    const loop = new Rotation({ store, clock, log: silentLog, newToken: (certPem) => `token of ${certPem}` });
    loop.start();
    await settle();
    return loop;
  };
  return { clock, store, cluster, renewed, change, lead, loop: await lead() };
}

describe('a rotation of the root', () => {
  test('ends when the last node has shown a certificate of the next root, and only then the tokens are new', async () => {
    const { cluster, renewed } = await rotating();
    await renewed('a', two);
    await renewed('b', one);
    expect(cluster().rootCa).toMatchObject({ ...present, rotation: two });
    await renewed('b', two);
    const token = `token of ${two.certPem}`;
    expect(cluster().rootCa).toEqual({ ...two, joinTokens: { worker: token, manager: token } });
  });

  test('stays open while a node is away, without limit of time, and ends when that one is removed', async () => {
    const { clock, store, cluster, renewed } = await rotating();
    await renewed('a', two);
    await clock.advance(30 * 24 * 3600_000);
    expect(cluster().rootCa.rotation).toMatchObject(two);
    await store.transact((tx) => tx.remove('node', 'b'));
    await clock.advance(10);
    expect(cluster().rootCa.certPem).toBe(two.certPem);
  });

  test('to a third root is not ended by nodes that followed the second', async () => {
    const { cluster, renewed, change } = await rotating();
    await renewed('a', two);
    await change(three);
    await renewed('b', two);
    expect(cluster().rootCa).toMatchObject({ ...present, rotation: three });
    for (const id of ['a', 'b']) await renewed(id, three);
    expect(cluster().rootCa.certPem).toBe(three.certPem);
  });

  test('that was given up leaves the present root and its tokens, whatever nodes have by then', async () => {
    const { cluster, renewed, change } = await rotating();
    await renewed('a', two);
    await change(one);
    await renewed('b', two);
    expect(cluster().rootCa).toEqual(present);
  });

  test('of ten in a row the last one wins, also with two leaders at once', async () => {
    const { cluster, renewed, change, lead } = await rotating();
    await lead();
    for (let count = 0; count < 10; count++) {
      await change(undefined);
      await renewed('a', cluster().rootCa.rotation ?? expect.fail());
    }
    const last = cluster().rootCa.rotation ?? expect.fail();
    await renewed('b', last);
    expect([cluster().rootCa.certPem, cluster().rootCa.rotation]).toEqual([last.certPem, undefined]);
  });

  test('that was complete when a leader fell is ended by the next one', async () => {
    const { cluster, renewed, loop, lead } = await rotating();
    await loop.stop();
    for (const id of ['a', 'b']) await renewed(id, two);
    expect(cluster().rootCa.certPem).toBe(one.certPem);
    await lead();
    expect(cluster().rootCa.certPem).toBe(two.certPem);
  });
});
