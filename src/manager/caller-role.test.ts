import { X509Certificate } from 'node:crypto';
import { expect, test } from 'vitest';
import { silentLog } from '../lib/log.ts';
import { seededRandom } from '../lib/random.ts';
import { VirtualClock } from '../lib/testing/virtual-clock.ts';
import { defaultClusterSpec } from '../model/defaults.ts';
import type { NodeRole } from '../model/spec.ts';
import { createRequest, generateKey, subjectOf } from '../pki/certificate.ts';
import { newJoinToken } from '../pki/join-token.ts';
import { prove } from '../pki/proof.ts';
import { createAuthority } from '../pki/root.ts';
import { CertificateAuthority } from './ca/ca.ts';
import { callerRoleOf } from './caller-role.ts';
import { takeOutNode } from './controlapi/node.ts';
import { createRoles } from './roles/loop.ts';
import { createStore } from './store/store.ts';

/**
 * A leader that gives certificates and makes role changes true, and copies of its store from
 * before.
 */
async function leader() {
  const clock = new VirtualClock();
  const random = seededRandom(1);
  const root = createAuthority(clock.now());
  const tokens = { worker: newJoinToken(root.certPem, random), manager: newJoinToken(root.certPem, random) };
  const store = createStore({ proposer: null, now: () => clock.now() });
  const rootCa = { ...root, joinTokens: tokens };
  await store.transact((tx) =>
    tx.create('cluster', { id: 'c', spec: defaultClusterSpec, rootCa, removedNodes: {}, nextRaftId: 2 }),
  );
  const ca = new CertificateAuthority({ store, clock, random });
  const keyPem = generateKey();
  const csrPem = createRequest(keyPem);
  const membership = { selfNodeId: 'm1', members: () => [], remove: async () => {}, handOver: async () => {} };
  const roles = createRoles({ store, clock, log: silentLog, membership });
  roles.start();
  return {
    store,
    join: async (role: NodeRole) => (await ca.issue({ csrPem, token: tokens[role], availability: '' })).certPem,
    renew: async (certPem: string) => {
      const proof = prove(csrPem, { certPem, keyPem });
      return (await ca.issue({ csrPem, token: '', availability: '', proof })).certPem;
    },
    setRole: async (nodeId: string, Role: NodeRole) => {
      await store.transact((tx) => {
        const node = tx.get('node', nodeId) ?? expect.fail();
        tx.update('node', { ...node, spec: { ...node.spec, Role } });
      });
      await clock.advance(100);
    },
    /** What a manager that hears nothing more from now on goes by. */
    lagging: async () => {
      const copy = createStore({ proposer: null, now: () => clock.now() });
      await copy.restore(store.snapshot({}));
      return copy.view;
    },
  };
}

const subject = (certPem: string) => subjectOf(new X509Certificate(certPem));

test("a demoted manager's certificate makes no manager, not even when the node is one again", async () => {
  const { store, join, renew, setRole } = await leader();
  const callerRole = (certPem: string) => callerRoleOf(store.view, subject(certPem));
  const old = await join('manager');
  const { nodeId } = subject(old);
  expect(callerRole(old)).toBe('manager');
  await setRole(nodeId, 'worker');
  expect([callerRole(old), callerRole(await renew(old))]).toEqual(['former manager', 'worker']);
  await setRole(nodeId, 'manager');
  expect([callerRole(old), callerRole(await renew(old))]).toEqual(['former manager', 'manager']);
});

test('a manager whose copy of the store lags knows who was promoted since by the certificate', async () => {
  const { join, renew, setRole, lagging } = await leader();
  const without = await lagging();
  const old = await join('manager');
  await setRole(subject(old).nodeId, 'worker');
  const asWorker = await lagging();
  await setRole(subject(old).nodeId, 'manager');
  const promoted = subject(await renew(old));
  expect([without, asWorker].map((view) => callerRoleOf(view, promoted))).toEqual(['manager', 'manager']);
  expect(callerRoleOf(asWorker, subject(old))).toBe('former manager');
});

test('a removed node is none of ours, whatever its certificate says', async () => {
  const { store, join } = await leader();
  const manager = subject(await join('manager'));
  await store.transact((tx) => takeOutNode(tx, manager.nodeId));
  expect(callerRoleOf(store.view, manager)).toBe('removed node');
});

test('a removed manager stays refused, however many workers join and leave after it', async () => {
  const { store, join, setRole } = await leader();
  const [manager, worker] = [subject(await join('manager')), subject(await join('worker'))];
  await setRole(manager.nodeId, 'worker');
  await store.transact((tx) => takeOutNode(tx, manager.nodeId));
  await store.transact((tx) => {
    const cluster = tx.cluster() ?? expect.fail();
    const others = Array.from({ length: 10_000 }, (_, at) => [`w${at}`, Number.MAX_SAFE_INTEGER]);
    tx.update('cluster', { ...cluster, removedNodes: { ...cluster.removedNodes, ...Object.fromEntries(others) } });
  });
  await store.transact((tx) => takeOutNode(tx, worker.nodeId));
  expect(callerRoleOf(store.view, manager)).toBe('removed node');
});
