import { X509Certificate } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { silentLog } from '../../lib/log.ts';
import { seededRandom } from '../../lib/random.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { certGraceLabel } from '../../model/cluster/labels.ts';
import { defaultClusterSpec } from '../../model/defaults.ts';
import type { NodeState } from '../../model/objects.ts';
import { createRequest, generateKey, issueNodeCertificate, subjectOf } from '../../pki/certificate.ts';
import { certificateFacts, issuerOfRoot, isTrusted } from '../../pki/facts.ts';
import { newJoinToken } from '../../pki/join-token.ts';
import { prove } from '../../pki/proof.ts';
import { createAuthority } from '../../pki/root.ts';
import { createControlApi } from '../controlapi/index.ts';
import { createStore } from '../store/store.ts';
import { CertificateAuthority, newNode } from './ca.ts';
import { changedRoot } from './rotation.ts';

const dayMs = 24 * 3600_000;
const keyPem = generateKey();
const csrPem = createRequest(keyPem);
const renewedKey = generateKey();

async function authority({ grace = '' } = {}) {
  const clock = new VirtualClock();
  const random = seededRandom(1);
  const root = createAuthority(clock.now());
  const tokens = { worker: newJoinToken(root.certPem, random), manager: newJoinToken(root.certPem, random) };
  const store = createStore({ proposer: null, now: () => clock.now() });
  const rootCa = { ...root, joinTokens: tokens };
  const spec = { ...defaultClusterSpec, Labels: grace === '' ? {} : { [certGraceLabel.name]: grace } };
  await store.transact((tx) => tx.create('cluster', { id: 'c', spec, rootCa, removedNodes: {}, nextRaftId: 2 }));
  const ca = new CertificateAuthority({ store, clock, random });
  const keys = {
    makeJoinToken: () => '',
    makeUnlockKey: () => '',
    signAccess: () => expect.fail(),
    changeRoot: changedRoot,
  };
  const control = createControlApi({ store, random, log: silentLog, ...keys });
  const ask = (token: string) => ca.issue({ csrPem, token, availability: 'active' });
  /** With a new key; `signer` has the old one. */
  const renew = (certPem: string, signer = keyPem) => {
    const request = createRequest(renewedKey);
    const proof = prove(request, { certPem, keyPem: signer });
    return ca.issue({ csrPem: request, token: '', availability: '', proof });
  };
  const nodeOf = (id: string) => store.view.get('node', id) ?? expect.fail();
  const setState = (id: string, state: NodeState) =>
    store.transact((tx) => {
      const node = nodeOf(id);
      tx.update('node', { ...node, status: { ...node.status, state, since: clock.now() } });
    });
  return { clock, root, store, ca, tokens, control, ask, renew, nodeOf, setState };
}

/** A worker that was seen last on the first day, and whose certificate ended `daysAgo`. */
async function expired(daysAgo: number, options: { readonly grace?: string } = {}) {
  const all = await authority(options);
  const { nodeId, certPem } = await all.ask(all.tokens.worker);
  await all.setState(nodeId, 'down');
  await all.clock.advance((90 + daysAgo) * dayMs);
  return { ...all, nodeId, certPem };
}

describe('while the root rotates, a certificate', () => {
  /** With a worker that joined before. */
  async function rotating() {
    const all = await authority();
    const { clock, store, root, ask, tokens } = all;
    const { certPem: first } = await ask(tokens.worker);
    const next = createAuthority(clock.now());
    const change = (given: typeof root) =>
      store.transact((tx) => {
        const cluster = tx.cluster() ?? expect.fail();
        tx.update('cluster', { ...cluster, rootCa: changedRoot(cluster.rootCa, given, clock.now()) });
      });
    await change(next);
    return { ...all, first, next, change };
  }

  test('is signed by the next root, trusted under the present root alone, and renewed in every case', async () => {
    const { clock, root, next, renew, first, change } = await rotating();
    const { certPem, caPem } = await renew(first);
    expect(certificateFacts({ certPem, caPem })).toMatchObject(issuerOfRoot(next.certPem));
    expect(isTrusted(certPem, root.certPem, clock.now())).toBe(true);
    expect(caPem).toBe(root.certPem + next.certPem);
    await change(root); // given up
    const renewed = await renew(certPem, renewedKey);
    expect(certificateFacts(renewed)).toMatchObject({ ...issuerOfRoot(root.certPem), trustRoot: root.certPem });
  });

  test('is issued for the old tokens, and callers without a certificate see the present root', async () => {
    const { clock, root, ca, ask, tokens } = await rotating();
    expect(await ca.rootCa()).toEqual({ caPem: root.certPem });
    const { certPem } = await ask(tokens.manager);
    expect(isTrusted(certPem, root.certPem, clock.now())).toBe(true);
  });
});

describe('a certificate', () => {
  test.each(['', 'SWMTKN-1-a-b', 'other'])('is refused to a new node that shows the token "%s"', async (token) => {
    const { store, ask, tokens } = await authority();
    const shown = token === 'other' ? `${tokens.worker.slice(0, -1)}_` : token;
    await expect(ask(shown)).rejects.toMatchObject({
      kind: 'permission_denied',
      message: 'A valid join token is necessary to join this cluster',
    });
    expect(store.view.count('node')).toBe(0);
  });

  test('is refused while a thousand nodes have joined and were never heard of', async () => {
    const { store, ask, tokens, nodeOf } = await authority();
    await store.transact((tx) => {
      for (let count = 0; count < 1000; count++) tx.create('node', newNode(`n${count}`, 'worker', 'active', 0));
    });
    await expect(ask(tokens.worker)).rejects.toMatchObject({
      kind: 'exhausted',
      message: expect.stringMatching(/rotate the join token/),
    });
    const description = {
      hostname: 'h',
      platform: { architecture: 'x86_64', os: 'linux' },
      resources: {},
      engine: { version: '1', labels: {}, plugins: [] },
    };
    await store.transact((tx) => tx.update('node', { ...nodeOf('n0'), description }));
    await expect(ask(tokens.worker)).resolves.toBeDefined();
  });

  test.each(['worker', 'manager'] as const)('the token of a %s gives the role of one', async (role) => {
    const { store, ask, tokens } = await authority();
    const { nodeId, certPem } = await ask(tokens[role]);
    expect(subjectOf(new X509Certificate(certPem))).toEqual({ nodeId, role, clusterId: 'c' });
    expect(store.view.get('node', nodeId)).toMatchObject({ role, spec: { Role: role } });
  });

  test('is renewed without a token under the same id, with the role that the store has by then', async () => {
    const { store, ask, renew, tokens } = await authority();
    const { nodeId, certPem: first } = await ask(tokens.worker);
    expect(await renew(first)).toMatchObject({ nodeId, role: 'worker' });
    await store.transact((tx) => tx.update('node', { ...(tx.get('node', nodeId) ?? expect.fail()), role: 'manager' }));
    const { certPem } = await renew(first);
    expect(subjectOf(new X509Certificate(certPem))).toEqual({ nodeId, role: 'manager', clusterId: 'c' });
    expect(store.view.count('node')).toBe(1);
  });

  test('is not renewed for a node that was removed, however it asks', async () => {
    const { store, ask, renew, tokens } = await authority();
    const { nodeId, certPem } = await ask(tokens.worker);
    await store.transact((tx) => tx.remove('node', nodeId));
    await expect(renew(certPem)).rejects.toMatchObject({
      kind: 'not_found',
      message: expect.stringMatching(/was removed/),
    });
  });

  test('is not given for a malformed request, and the error says so', async () => {
    const { ask, tokens, store } = await authority();
    await expect(ask(tokens.worker)).resolves.toBeDefined();
    const proof = { certPem: 'nonsense', signature: '' };
    const ca = new CertificateAuthority({ store, clock: new VirtualClock(), random: seededRandom(1) });
    const broken = { csrPem: 'nonsense', token: '', availability: '' };
    await expect(ca.issue(broken)).rejects.toMatchObject({
      kind: 'invalid',
      message: expect.stringMatching(/request is malformed/),
    });
    await expect(ca.issue({ ...broken, csrPem, proof })).rejects.toMatchObject({
      kind: 'invalid',
      message: 'certificate is malformed',
    });
  });

  test('that opens the API to clients proves no node, and is not renewed as one', async () => {
    const { ca, store, renew } = await authority();
    const { certPem } = ca.signAccess(store.view.cluster() ?? expect.fail(), { id: 'laptop', csrPem });
    await expect(renew(certPem)).rejects.toThrow('certificate does not name a node of a cluster');
  });

  test('is signed by no manager whose clock knows nothing of the root: it would lock its node out', async () => {
    const { ask, tokens, store, clock } = await authority();
    clock.stepWall(-clock.now()); // no battery
    await expect(ask(tokens.worker)).rejects.toMatchObject({
      kind: 'failed_precondition',
      message: expect.stringMatching(
        /^the clock of this manager says 1970-01-01 00:00 UTC, .* from 2021-01-02 00:00 UTC to 2045-12-27 00:00 UTC: set .*ca --rotate/,
      ),
    });
    expect(store.view.count('node')).toBe(0);
  });

  test('is renewed only for who has its key, and only when it is of this cluster', async () => {
    const { ask, renew, tokens, root, clock } = await authority();
    const { nodeId, certPem } = await ask(tokens.worker);
    await expect(renew(certPem, generateKey())).rejects.toMatchObject({ kind: 'unauthenticated' });
    const forge = (signer: typeof root, clusterId: string) =>
      issueNodeCertificate(signer, { csrPem, nodeId, clusterId, role: 'manager', now: clock.now(), lifeMs: dayMs });
    await expect(renew(forge(createAuthority(clock.now()), 'c'))).rejects.toMatchObject({ kind: 'unauthenticated' });
    await expect(renew(forge(root, 'd'))).rejects.toMatchObject({ kind: 'permission_denied' });
    await expect(renew(root.certPem, root.keyPem)).rejects.toMatchObject({ kind: 'unauthenticated' });
  });
});

describe('a certificate that ran out', () => {
  test('is renewed by itself as long as the grace lasts', async () => {
    const { renew, certPem, nodeId, clock } = await expired(89);
    const issued = await renew(certPem);
    expect(issued).toMatchObject({ nodeId, role: 'worker' });
    expect(Date.parse(new X509Certificate(issued.certPem).validTo)).toBe(clock.now() + 90 * dayMs);
  });

  test('counts after that when a user says so, and everyone sees that the node asks', async () => {
    const { renew, certPem, nodeId, control, nodeOf, clock } = await expired(91);
    const command = `run "tscluster node readmit ${nodeId}" on a manager`;
    await expect(renew(certPem)).rejects.toMatchObject({ kind: 'failed_precondition' });
    await expect(renew(certPem)).rejects.toThrow(command);
    expect(nodeOf(nodeId).readmission).toEqual({ askedAt: clock.now() });
    await control.call('node.readmit', { id: nodeId });
    await expect(renew(certPem)).resolves.toMatchObject({ nodeId });
  });

  test('is renewed by itself after a year in which the managers were off too', async () => {
    const { renew, certPem, nodeId, setState, clock } = await expired(365);
    await setState(nodeId, 'ready'); // as the managers knew it last
    await expect(renew(certPem)).resolves.toMatchObject({ nodeId });
    await setState(nodeId, 'down');
    await expect(renew(certPem)).resolves.toMatchObject({ nodeId });
    await clock.advance(90 * dayMs);
    await expect(renew(certPem)).rejects.toMatchObject({ kind: 'failed_precondition' });
  });

  test('is not renewed by itself when the node has shown a later one: it may come from an old backup', async () => {
    const { renew, certPem, nodeId, store, nodeOf, clock } = await expired(1);
    const certificate = { issuerName: '', issuerKey: '', trustRoot: '', validFrom: 0, expiresAt: clock.now() + dayMs };
    const engine = { version: '0', labels: {}, plugins: [] };
    const description = { hostname: 'h', platform: { architecture: 'a', os: 'l' }, resources: {}, engine, certificate };
    await store.transact((tx) => tx.update('node', { ...nodeOf(nodeId), description }));
    await expect(renew(certPem)).rejects.toMatchObject({ kind: 'failed_precondition' });
  });

  test('what the user said ends after a day', async () => {
    const { renew, certPem, nodeId, control, nodeOf, clock } = await expired(91);
    await control.call('node.readmit', { id: nodeId });
    await clock.advance(dayMs);
    await expect(renew(certPem)).rejects.toMatchObject({ kind: 'failed_precondition' });
    expect(nodeOf(nodeId).readmission).toEqual({ askedAt: clock.now() });
  });

  test('a grace of zero turns it off, a longer one is kept', async () => {
    const strict = await expired(0, { grace: '0s' });
    await expect(strict.renew(strict.certPem)).rejects.toMatchObject({ kind: 'failed_precondition' });
    const patient = await expired(300, { grace: '9000h' });
    await expect(patient.renew(patient.certPem)).resolves.toBeDefined();
  });

  test('a node that takes part is not to be readmitted', async () => {
    const { nodeId, control, setState } = await expired(1);
    await setState(nodeId, 'ready');
    await expect(control.call('node.readmit', { id: nodeId })).rejects.toThrow('there is nothing to readmit');
  });
});
