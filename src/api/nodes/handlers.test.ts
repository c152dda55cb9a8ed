import { describe, expect, test } from 'vitest';
import { issuerOfRoot } from '../../pki/facts.ts';
import { createAuthority } from '../../pki/root.ts';
import { memoryDescription } from '../../worker/executor/memory.ts';
import { filters, root, selfId, TestApi } from '../testing/fake-node.ts';

describe('GET /nodes', () => {
  test('shows managers with what Raft knows of them, workers without', async () => {
    const api = await TestApi.make();
    await api.node.addNode('n2worker');
    const { body } = await api.get('/nodes');
    expect(body[0]).toMatchObject({
      ID: selfId,
      Spec: { Role: 'manager', Availability: 'active', Labels: {} },
      Description: { Hostname: 'host-n1', Platform: { Architecture: 'x86_64', OS: 'linux' } },
      Status: { State: 'ready', Addr: '10.0.0.9' },
      ManagerStatus: { Leader: true, Reachability: 'reachable', Addr: '10.0.0.1:2377' },
    });
    expect(body[1]).not.toHaveProperty('ManagerStatus');
  });

  test('shows the certificate that each node reported, and the roots that it trusts', async () => {
    const api = await TestApi.make();
    const trustRoot = createAuthority(0).certPem;
    const certificate = { ...issuerOfRoot(root.certPem), trustRoot, validFrom: 0, expiresAt: 1 };
    await api.node.addNode('n2', { description: { ...memoryDescription, certificate } });
    const [silent, node] = (await api.get('/nodes')).body;
    const { TLSInfo } = (await api.get('/swarm')).body as { TLSInfo?: object };
    expect(TLSInfo).toMatchObject({ TrustRoot: root.certPem, CertIssuerSubject: certificate.issuerName });
    expect(node?.['Description']).toMatchObject({ TLSInfo: { ...TLSInfo, TrustRoot: trustRoot } });
    const Certificate = { ValidFrom: '1970-01-01T00:00:00.000Z', ValidTo: '1970-01-01T00:00:00.001Z' };
    expect(node?.['TsCluster']).toMatchObject({ Certificate });
    expect((await api.get('/nodes/n2')).body).toEqual(node);
    expect(silent?.['Description']).not.toHaveProperty('TLSInfo');
  });

  test('follows reachability, which changes without a commit', async () => {
    const api = await TestApi.make();
    await api.get('/nodes');
    api.node.members = [{ nodeId: selfId, raftId: 1, addr: 'a:1', leader: false, reachability: 'unreachable' }];
    const { body } = await api.get('/nodes');
    expect(body[0]?.['ManagerStatus']).toEqual({ Reachability: 'unreachable', Addr: 'a:1' });
  });

  test.each([
    [{ role: ['worker'] }, ['n2worker']],
    [{ role: { manager: true } }, [selfId]],
    [{ name: ['host-n2'] }, ['n2worker']],
    [{ 'node.label': ['disk=ssd'] }, ['n2worker']],
    [{ membership: ['accepted'] }, [selfId, 'n2worker']],
    [{ membership: ['pending'] }, []],
  ])('with filters %j lists %j', async (given, ids) => {
    const api = await TestApi.make();
    await api.node.addNode('n2worker', { spec: { Labels: { disk: 'ssd' }, Role: 'worker', Availability: 'active' } });
    const { body } = await api.get(`/nodes?filters=${filters(given)}`);
    expect(body.map((node) => node['ID'])).toEqual(ids);
  });

  test('refuses a role that does not exist', async () => {
    const api = await TestApi.make();
    const answer = await api.get(`/nodes?filters=${filters({ role: ['boss'] })}`);
    expect([answer.status, answer.body]).toEqual([400, { message: "Invalid role filter: 'boss'" }]);
  });

  test('a hostname that two nodes have is ambiguous', async () => {
    const api = await TestApi.make();
    await api.node.addNode('n2a');
    await api.node.addNode('n2b');
    const answer = await api.get('/nodes/host-n2');
    expect([answer.status, answer.body]).toEqual([
      400,
      { message: expect.stringContaining('node host-n2 is ambiguous (2 matches found)') },
    ]);
  });
});

describe('changing nodes', () => {
  const version = (api: TestApi, id: string) => api.node.store.view.get('node', id)?.meta.version ?? 0;

  test('drain and labels are stored; a demotion of the last manager is refused', async () => {
    const api = await TestApi.make();
    await api.node.addNode('n2worker');
    const drained = { Labels: { a: 'b' }, Role: 'worker', Availability: 'drain' };
    expect((await api.post(`/nodes/n2worker/update?version=${version(api, 'n2worker')}`, drained)).status).toBe(200);
    expect(api.node.store.view.get('node', 'n2worker')?.spec).toEqual(drained);

    const answer = await api.post(`/nodes/${selfId}/update?version=${version(api, selfId)}`, {
      ...drained,
      Availability: 'active',
    });
    expect([answer.status, answer.body['message']]).toEqual([
      400,
      'attempting to demote the last manager of the swarm',
    ]);
  });

  test.each([
    [{ Role: 'boss', Availability: 'active' }, 'invalid Role: "boss", only worker and manager are supported'],
    [
      { Role: 'worker', Availability: 'away' },
      'invalid Availability: "away", only active, pause and drain are supported',
    ],
  ])('refuses %j', async (spec, message) => {
    const api = await TestApi.make();
    const answer = await api.post(`/nodes/${selfId}/update?version=${version(api, selfId)}`, spec);
    expect([answer.status, answer.body]).toEqual([400, { message }]);
  });

  test('a node whose certificate ran out says what it waits for, and is let in by a user', async () => {
    const api = await TestApi.make();
    const status = { state: 'down', message: 'silent', addr: '', since: 0 } as const;
    await api.node.addNode('n2worker', { status, readmission: { askedAt: 1000 } });
    expect((await api.get('/nodes/n2worker')).body).toMatchObject({
      Status: {
        State: 'down',
        Message: 'its certificate has expired, and it asks to be readmitted: tscluster node readmit n2worker',
      },
      TsCluster: { Readmission: { AskedAt: '1970-01-01T00:00:01.000Z' } },
    });
    expect((await api.post('/tscluster/nodes/n2worker/readmit', {})).status).toBe(200);
    expect(api.node.store.view.get('node', 'n2worker')?.readmission?.allowedUntil).toBeGreaterThan(0);
    const answer = await api.post(`/tscluster/nodes/${selfId}/readmit`, {});
    expect([answer.status, answer.body['message']]).toEqual([
      400,
      `node ${selfId} is ready: there is nothing to readmit`,
    ]);
    expect((await api.post('/tscluster/nodes/nobody/readmit', {})).status).toBe(404);
  });

  test('removal: never a manager, a live worker only with force', async () => {
    const api = await TestApi.make();
    await api.node.addNode('n2worker');
    expect((await api.delete(`/nodes/${selfId}?force=1`)).body['message']).toContain('is a cluster manager');
    expect((await api.delete('/nodes/n2worker')).body).toEqual({
      message: expect.stringContaining("node host-n2 is not down and can't be removed"),
    });
    expect((await api.delete('/nodes/n2worker?force=1')).status).toBe(200);
    expect((await api.get('/nodes/n2worker')).status).toBe(404);
  });
});
