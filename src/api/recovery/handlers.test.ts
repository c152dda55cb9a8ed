import { expect, test } from 'vitest';
import { TestApi } from '../testing/fake-node.ts';

test('a backup is a file', async () => {
  const api = await TestApi.make();
  const { status, headers, raw } = await api.get('/tscluster/backup');
  expect([status, headers['content-type'], raw.toString()]).toEqual([200, 'application/octet-stream', 'backup']);
});

test('the survey works without a leader', async () => {
  const api = await TestApi.make();
  api.node.isFresh = false;
  const self = { nodeId: 'n1', hostname: 'h1', addr: '10.0.0.1:2377', isSelf: true, changedAt: 0 };
  api.node.recovery = { refusal: 'wait', managers: [self], otherNodes: 2, searchingNodes: 1 };
  expect((await api.get('/tscluster/recovery')).body).toEqual({
    Refusal: 'wait',
    Managers: [
      { NodeID: 'n1', Hostname: 'h1', Addr: '10.0.0.1:2377', Self: true, ChangedAt: '1970-01-01T00:00:00.000Z' },
    ],
    OtherNodes: 2,
    SearchingNodes: 1,
  });
});

test('restore takes a file of any size below its limit, on a node that is in no cluster', async () => {
  const api = await TestApi.make();
  const payload = Buffer.alloc(3 << 20, 'x');
  const restore = () =>
    api.send({
      method: 'POST',
      url: '/v1.50/tscluster/restore?advertiseAddr=10.0.0.7&dataPathAddr=eth1',
      headers: { 'content-type': 'application/octet-stream', 'x-backup-secret': 'a%20b' },
      payload,
    });
  expect((await restore()).body['message']).toContain('already part of a swarm');
  api.node.state = 'inactive';
  expect((await restore()).status).toBe(200);
  const [{ file, ...rest } = { file: undefined }] = api.node.restores;
  expect(file !== undefined && payload.equals(file)).toBe(true);
  expect(rest).toEqual({ secret: 'a b', listenAddr: '', advertiseAddr: '10.0.0.7', dataPathAddr: 'eth1' });
});

test('a member previews and restores a file, and takes a running cluster over only when asked', async () => {
  const api = await TestApi.make();
  const headers = { 'content-type': 'application/octet-stream', 'x-backup-secret': 's' };
  const post = (path: string) =>
    api.send({ method: 'POST', url: `/v1.50/tscluster/restore/${path}`, headers, payload: Buffer.alloc(3 << 20) });
  const preview = {
    CreatedAt: '1970-01-01T00:00:00.000Z',
    Changes: [expect.any(String)],
    Stopped: [],
    IsRestored: false,
  };
  expect((await post('preview')).body).toEqual(preview);
  expect(api.node.restores).toEqual([]);
  expect((await post('in-place')).body).toEqual({ ...preview, NodeID: expect.any(String), SetAside: '/aside' });
  await post('in-place?takeOver=true');
  expect(api.node.restores.map(({ takesOver }) => takesOver)).toEqual([false, true]);
});
