import { describe, expect, test, vi } from 'vitest';
import type { ApiSwarm } from '../../client/index.ts';
import { issuerOfRoot } from '../../pki/facts.ts';
import { createAuthority } from '../../pki/root.ts';
import { root, TestApi } from '../testing/fake-node.ts';

describe('GET /swarm', () => {
  test('shows settings and join tokens', async () => {
    const api = await TestApi.make();
    const { body } = await api.get('/swarm');
    expect(body).toMatchObject({
      ID: 'cluster',
      Spec: { Name: 'default', Orchestration: { TaskHistoryRetentionLimit: 5 } },
      JoinTokens: { Worker: 'worker-0', Manager: 'manager-0' },
      RootRotationInProgress: false,
      DefaultAddrPool: ['10.0.0.0/8'],
      SubnetSize: 24,
      DataPathPort: 4789,
      TsCluster: { GatewayPools: ['10.248.0.0/14'], IngressPool: '10.255.0.0/16' },
    });
    expect((await api.get('/swarm/unlockkey')).body).toEqual({ UnlockKey: '' });
  });
});

async function post(api: TestApi, query: string, change: object = {}) {
  const { Spec, Version } = (await api.get('/swarm')).body as unknown as { Spec: object; Version: { Index: number } };
  return api.post(`/swarm/update?version=${Version.Index}${query}`, { ...Spec, ...change });
}

describe('POST /swarm/update', () => {
  test('rotates one token and leaves the other', async () => {
    const api = await TestApi.make();
    expect((await post(api, '&rotateWorkerToken=true&rotateManagerToken=false')).status).toBe(200);
    expect((await api.get('/swarm')).body['JoinTokens']).toEqual({ Worker: 'token-1', Manager: 'manager-0' });
  });

  test('how long nodes may be silent is a label, checked against the heartbeat', async () => {
    const api = await TestApi.make();
    const ask = async (grace: string, period = 1e9) => {
      const spec = { Labels: { 'tscluster.node-grace': grace }, Dispatcher: { HeartbeatPeriod: period } };
      const { status, body } = await post(api, '', spec);
      return [status, body['message']];
    };
    expect(await ask('20s')).toEqual([200, undefined]);
    expect(await ask('soon')).toEqual([400, 'label tscluster.node-grace: invalid duration "soon"']);
    expect(await ask('11m')).toEqual([400, 'label tscluster.node-grace: at most 10m, not "11m"']);
    expect(await ask('3s', 2e9)).toEqual([400, 'label tscluster.node-grace: "3s" is less than two heartbeat periods']);
  });

  test('how long a certificate is renewed after its end is a label', async () => {
    const api = await TestApi.make();
    const ask = (grace: string) => post(api, '', { Labels: { 'tscluster.cert-grace': grace } });
    expect((await ask('0s')).status).toBe(200);
    expect((await ask('soon')).body).toEqual({ message: 'label tscluster.cert-grace: invalid duration "soon"' });
  });

  test('stores settings that are used, refuses others by name', async () => {
    const api = await TestApi.make();
    expect((await post(api, '', { Orchestration: { TaskHistoryRetentionLimit: 1 } })).status).toBe(200);
    expect(api.node.store.view.cluster()?.spec.Orchestration.TaskHistoryRetentionLimit).toBe(1);
    expect((await post(api, '', { Raft: { SnapshotInterval: 20_000 } })).status).toBe(200);
    const refused = await post(api, '', { Raft: { ElectionTick: 3 } });
    expect([refused.status, refused.body['message']]).toEqual([501, 'changing Raft.ElectionTick is not supported yet']);
    expect((await post(api, '', { CAConfig: { NodeCertExpiry: 1 } })).status).toBe(400);
    expect((await api.post('/swarm/update?version=0', {})).body).toEqual({ message: 'update out of sequence' });
  });

  const expiry = { NodeCertExpiry: 7776e12 };
  const swarm = async (api: TestApi) => (await api.get('/swarm')).body as unknown as ApiSwarm;

  test('another number in ForceRotate makes a new root; the same one, and no other setting, does', async () => {
    const api = await TestApi.make();
    expect((await post(api, '', { CAConfig: { ...expiry, ForceRotate: 1 } })).status).toBe(200);
    const next = api.node.store.view.cluster()?.rootCa.rotation?.certPem;
    expect(next).toContain('CERTIFICATE');
    expect((await post(api, '', { CAConfig: { NodeCertExpiry: 3600e9, ForceRotate: 1 } })).status).toBe(200);
    expect(api.node.store.view.cluster()?.rootCa.rotation?.certPem).toBe(next);
  });

  test('a rotation shows the next issuer beside the present root; the given root and its key are never shown', async () => {
    const api = await TestApi.make();
    const next = createAuthority(api.node.clock.now());
    const { certPem: SigningCACert, keyPem: SigningCAKey } = next;
    const before = await swarm(api);
    expect((await post(api, '', { CAConfig: { ...expiry, SigningCACert, SigningCAKey } })).status).toBe(200);
    const { issuerName, issuerKey } = issuerOfRoot(next.certPem);
    const after = await swarm(api);
    expect(after).toMatchObject({
      TLSInfo: { TrustRoot: root.certPem, CertIssuerSubject: issuerName, CertIssuerPublicKey: issuerKey },
      RootRotationInProgress: true,
      JoinTokens: before.JoinTokens,
    });
    const info = JSON.stringify([after, (await api.get('/info')).body]);
    expect(info).toContain('"RootRotationInProgress":true');
    expect(info).not.toMatch(/PRIVATE KEY|SigningCA/);
  });

  test.each<[string, string, object, string]>([
    [
      'an external CA',
      '',
      { CAConfig: { ...expiry, ExternalCAs: [{ Protocol: 'cfssl', URL: 'https://ca.example' }] } },
      'external CAs are',
    ],
  ])('%s is refused by name, and nothing changes', async (_, query, change, thing) => {
    const api = await TestApi.make();
    const before = api.node.store.view.cluster();
    const { status, body } = await post(api, query, change);
    expect([status, body['message']]).toEqual([501, `${thing} not supported yet`]);
    expect(api.node.store.view.cluster()).toEqual(before);
  });
});

describe('autolock', () => {
  const keyOf = async (api: TestApi) => (await api.get('/swarm/unlockkey')).body['UnlockKey'];

  test('turning it on makes a key, again changes nothing, off removes it; each is shown at once', async () => {
    const api = await TestApi.make();
    const turn = (AutoLockManagers: boolean) => post(api, '', { EncryptionConfig: { AutoLockManagers } });
    expect((await turn(true)).status).toBe(200);
    const key = await keyOf(api);
    expect(key).toMatch(/^SWMKEY-1-/);
    expect(JSON.stringify((await api.get('/swarm')).body)).not.toContain('SWMKEY');
    await turn(true);
    expect(await keyOf(api)).toBe(key);
    expect((await post(api, '&rotateManagerUnlockKey=true')).status).toBe(200);
    expect(await keyOf(api)).not.toBe(key);
    await turn(false);
    expect([await keyOf(api), api.node.store.view.cluster()?.unlockKey]).toEqual(['', undefined]);
    expect(await post(api, '&rotateManagerUnlockKey=true')).toMatchObject({
      status: 400,
      body: { message: 'cannot rotate because autolock is not turned on' },
    });
  });

  test('a locked manager answers 503 to what needs a manager, and says what to do', async () => {
    const api = await TestApi.make();
    Object.assign(api.node, { state: 'locked', isManager: false });
    for (const path of ['/nodes', '/services', '/swarm', '/swarm/unlockkey']) {
      const { status, body } = await api.get(path);
      expect([status, body['message']]).toEqual([503, expect.stringContaining('needs to be unlocked')]);
    }
    expect((await api.get('/info')).body['Swarm']).toMatchObject({ LocalNodeState: 'locked', ControlAvailable: false });
    expect((await api.post('/swarm/unlock', { UnlockKey: 'SWMKEY-1-x' })).status).toBe(200);
    expect(api.node.unlocks).toEqual(['SWMKEY-1-x']);
  });
});

describe('init, join, leave', () => {
  const init = {
    ListenAddr: '0.0.0.0:2377',
    AdvertiseAddr: 'eth0',
    DataPathAddr: 'eth1',
    SubnetSize: 24,
    DefaultAddrPool: null,
    Spec: { Raft: { ElectionTick: 0 } },
  };

  test('init answers with the bare node id', async () => {
    const api = await TestApi.make();
    api.node.state = 'inactive';
    const answer = await api.post('/swarm/init', init);
    expect([answer.status, answer.body]).toEqual([200, 'n1aaaaaaaaaaaaaaaaaaaaaaa']);
    expect(api.node.inits).toEqual([
      {
        listenAddr: '0.0.0.0:2377',
        advertiseAddr: 'eth0',
        dataPathAddr: 'eth1',
        availability: 'active',
        spec: { CAConfig: {}, Raft: { ElectionTick: 0 } },
        network: { subnetSize: 24 },
      },
    ]);
  });

  test('init passes on autolock, which Docker sends beside the spec', async () => {
    const api = await TestApi.make();
    api.node.state = 'inactive';
    expect((await api.post('/swarm/init', { ...init, AutoLockManagers: true })).status).toBe(200);
    expect(api.node.inits[0]?.spec).toMatchObject({ EncryptionConfig: { AutoLockManagers: true } });
  });

  test('init with --force-new-cluster recovers a cluster, and founds one where there is none', async () => {
    const api = await TestApi.make();
    api.node.isFresh = false;
    expect((await api.post('/swarm/init', { ...init, ForceNewCluster: true })).status).toBe(200);
    expect([api.node.inits.length, api.node.recoveries.length]).toEqual([0, 1]);
    api.node.state = 'inactive';
    expect((await api.post('/swarm/init', { ...init, ForceNewCluster: true })).status).toBe(200);
    expect([api.node.inits.length, api.node.recoveries.length]).toEqual([1, 1]);
  });

  test('init passes on the requested address plan', async () => {
    const api = await TestApi.make();
    api.node.state = 'inactive';
    const spec = {
      DefaultAddrPool: ['10.20.0.0/16'],
      SubnetSize: 26,
      DataPathPort: 7777,
      TsCluster: { GatewayPools: ['172.20.0.0/16'], IngressPool: '10.30.0.0/16' },
    };
    expect((await api.post('/swarm/init', { ...init, ...spec })).status).toBe(200);
    expect(api.node.inits[0]?.network).toEqual({
      addressPools: ['10.20.0.0/16'],
      subnetSize: 26,
      dataPathPort: 7777,
      gatewayPools: ['172.20.0.0/16'],
      ingressPool: '10.30.0.0/16',
    });
  });

  test('a member of a swarm founds no other; one that is in none cannot leave', async () => {
    const api = await TestApi.make();
    const text =
      'This node is already part of a swarm. It keeps running in it, and nothing was changed. "tscluster info" shows its cluster and its role.';
    expect(await api.post('/swarm/init', init)).toMatchObject({ status: 503, body: { message: text } });
    const join = { RemoteAddrs: ['10.0.0.1:2377'], JoinToken: 'SWMTKN-1-x-y', DataPathAddr: 'eth1' };
    api.node.state = 'inactive';
    expect((await api.post('/swarm/join', join)).status).toBe(200);
    expect(api.node.joins[0]).toMatchObject({
      remoteAddrs: ['10.0.0.1:2377'],
      joinToken: 'SWMTKN-1-x-y',
      dataPathAddr: 'eth1',
    });
    expect((await api.post('/swarm/leave')).body).toEqual({ message: 'This node is not part of a swarm' });
  });

  test.each([
    { ends: true, status: 200, leaves: [false], says: '' },
    { ends: false, status: 503, leaves: [], says: 'waits for the other managers' },
    { ends: false, status: 503, leaves: [], says: 'has copied 1 pushed image from it (web:1)', hasImage: true },
  ])('leaving waits for a demotion that is under way: %j', async ({ ends, status, leaves, says, hasImage }) => {
    const api = await TestApi.make();
    const { node } = api;
    await node.store.transact((tx) => {
      const self = tx.get('node', node.info().nodeId);
      tx.update('node', { ...self, spec: { ...self.spec, Role: 'worker' } });
      if (hasImage) tx.create('image', { id: 'image', names: ['web:1'], holders: [self.id] });
    });
    const timer = vi.spyOn(node.clock, 'timer');
    const answer = api.post('/swarm/leave');
    await vi.waitUntil(() => timer.mock.calls.length > 0);
    node.isManager = !ends;
    await node.clock.advance(31_000);
    expect([(await answer).status, node.leaves]).toEqual([status, leaves]);
    expect((await answer).body?.message ?? '').toContain(says);
  });

  test('a manager leaves only with force', async () => {
    const api = await TestApi.make();
    const refused = await api.post('/swarm/leave');
    expect([refused.status, refused.body['message']]).toEqual([
      503,
      expect.stringContaining('Removing the last manager'),
    ]);
    expect((await api.post('/swarm/leave?force=1')).status).toBe(200);
    expect(api.node.leaves).toEqual([true]);
  });

  test.each([
    [400, { DataPathPort: 53 }, 'VXLAN UDP port number is not in valid range (1024-49151): 53'],
    [400, { DefaultAddrPool: ['10.0.0.0/25'] }, 'invalid CIDR: "10.0.0.0/25". Subnet size is too small: 24'],
    [400, { SubnetSize: 33 }, 'subnet size is out of range: 33'],
  ])('init answers %i to %j', async (status, change, message) => {
    const api = await TestApi.make();
    api.node.state = 'inactive';
    const answer = await api.post('/swarm/init', { ...init, ...change });
    expect([answer.status, answer.body]).toEqual([status, { message }]);
  });
});
