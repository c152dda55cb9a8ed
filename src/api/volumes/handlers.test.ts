import { beforeEach, describe, expect, test, vi } from 'vitest';
import { stackLabel } from '../../model/services/labels.ts';
import { readVolumeList } from '../../model/volumes/volume.ts';
import { memoryDescription } from '../../worker/executor/memory.ts';
import { MemoryVolumes } from '../../worker/executor/memory-volumes.ts';
import { assignedTask } from '../../worker/testing/tasks.ts';
import { filters, TestApi, web } from '../testing/fake-node.ts';
import { listPrunableCopies } from './handlers.ts';

const nfs = { type: 'nfs', device: 'nas:/srv', o: 'nfsvers=4,password=hush' };
let api: TestApi;
let first: MemoryVolumes;
let second: MemoryVolumes;

const mounting = (Source: string, VolumeOptions: object = {}) => ({
  ContainerSpec: { Image: 'nginx', Mounts: [{ Type: 'volume', Source, Target: '/d', VolumeOptions }] },
});
/** Two tasks that have ended leave a volume each on their nodes. */
async function leaveVolumes(): Promise<void> {
  for (const volumes of [first, second]) {
    volumes.use(assignedTask('t1', { spec: mounting('data', { Labels: { tier: 'db' } }) }));
    volumes.release('t1');
  }
}

beforeEach(async () => {
  api = await TestApi.make();
  const make = () => new MemoryVolumes({ clock: api.node.clock, description: memoryDescription });
  [first, second] = [make(), make()];
  await api.node.addNode('n2');
  await api.node.addNode('n3', { volumes: [{ name: 'old', usedBy: 'web.1', usedAt: 5 }] });
  api.node.volumes.set('n1aaaaaaaaaaaaaaaaaaaaaaa', first).set('n2', second);
});

describe('volumes of all nodes', () => {
  test('are listed once for each name, with where they are; a node that is away is named', async () => {
    await leaveVolumes();
    const { body } = await api.get('/volumes');
    expect(body['Warnings']).toEqual([expect.stringContaining('node host-n3 does not answer')]);
    expect(body['Volumes']).toMatchObject([
      { Name: 'data', Driver: 'local', Labels: { tier: 'db' }, Status: { Nodes: [{ Size: -1 }, { Node: 'host-n2' }] } },
      { Name: 'old', Status: { Nodes: [{ Node: 'host-n3' }] } },
    ]);
    const named = async (filter: object) =>
      ((await api.get(`/volumes?filters=${filters(filter)}`)).body['Volumes'] as { Name: string }[]).map((v) => v.Name);
    expect(await named({ label: ['tier=db'] })).toEqual(['data']);
    expect(await named({ name: ['ol'], dangling: ['true'] })).toEqual(['old']);
    expect(await named({ dangling: ['false'] })).toEqual([]);
    expect((await api.get('/volumes?filters={"x":["1"]}')).body['message']).toBe("invalid filter 'x'");
    expect((await api.get('/volumes/nope')).body['message']).toBe('get nope: no such volume');
  });

  test('are inspected by asking each node for that one', async () => {
    await leaveVolumes();
    const list = vi.spyOn(first, 'list');
    const { body } = await api.get('/volumes/data');
    expect(list.mock.calls).toEqual([[false, 'data', undefined]]);
    expect(body).toMatchObject((await api.get('/volumes')).body['Volumes'][0]);
    expect(body['Status'].Nodes).toMatchObject([{ IsEmpty: true, LastUsedBy: ['web.1'] }, { IsEmpty: true }]);
  });

  test('are removed with their files, on one node or on all that answer', async () => {
    await leaveVolumes();
    expect((await api.delete('/volumes/data?node=n2')).status).toBe(204);
    expect([(await first.list(false)).length, (await second.list(false)).length]).toEqual([1, 0]);
    expect((await api.delete('/volumes/data')).status).toBe(204);
    expect(await first.list(false)).toEqual([]);
    expect((await api.delete('/volumes/data')).status).toBe(404);
    expect((await api.delete('/volumes/data?force=1')).status).toBe(204);
    const answer = await api.delete('/volumes/old');
    expect([answer.status, answer.body['message']]).toEqual([
      504,
      'remove old: it is left on host-n3, which does not answer: try again later',
    ]);
  });

  test('stay while a service uses them, and while a task of a removed service still runs', async () => {
    const id = await api.service(
      web({ Mode: { Replicated: { Replicas: 0 } }, TaskTemplate: mounting('data-{{.Task.Slot}}') }),
    );
    second.use(assignedTask('t2', { slot: 2, spec: mounting('data-2') }));
    expect((await api.delete('/volumes/data-2')).body['message']).toBe('remove data-2: volume is in use - [web]');
    await api.delete(`/services/${id}`);
    const { status, body } = await api.delete('/volumes/data-2');
    expect([status, body['message']]).toEqual([409, 'remove data-2: node host-n2: volume is in use - [t2]']);
    first.use(assignedTask('t1', { spec: mounting('data-2') }));
    first.release('t1');
    expect((await api.delete('/volumes/data-2')).body['message']).toMatch(/\[t2\]; it was removed on host-n1$/);
    second.release('t2');
    expect((await api.delete('/volumes/data-2')).status).toBe(204);
  });

  test('are pruned as Docker does: with a name only when asked, and never with options', async () => {
    await leaveVolumes();
    await api.post('/volumes/create', { Name: 'share', DriverOpts: nfs });
    const { Name } = (await api.post('/volumes/create', {})).body;
    expect(Name).toMatch(/^[0-9a-f]{64}$/);
    expect((await api.post('/volumes/prune')).body).toMatchObject({ VolumesDeleted: [Name], SpaceReclaimed: 0 });
    const all = `/volumes/prune?filters=${filters({ all: ['true'] })}`;
    await api.delete('/nodes/n3?force=1');
    expect((await api.post(all)).body['VolumesDeleted']).toEqual(['data']);
    expect((await api.get('/volumes/share')).status).toBe(200);
  });
});

describe('a volume of a silent node', () => {
  const prune = (filter: object) => api.post(`/volumes/prune?filters=${filters(filter)}`);

  test('has unknown labels and options, and matches only the label of its reported stack', async () => {
    await api.node.addNode('n4', { volumes: [{ name: 'shop_db', usedBy: 'shop_db.1', usedAt: 5, stack: 'shop' }] });
    const { body } = await api.get(`/volumes?filters=${filters({ label: [`${stackLabel}=shop`] })}`);
    expect(body['Volumes']).toMatchObject([
      { Name: 'shop_db', Labels: null, Options: null, Status: { Nodes: [{ IsSilent: true, Stack: 'shop' }] } },
    ]);
  });

  test.each([
    ['label!', 'keep'],
    ['label', 'tier=db'],
  ])('outlasts a prune by %s=%s although its node is back in time, and the prune fails', async (key, value) => {
    await leaveVolumes();
    const third = new MemoryVolumes({ clock: api.node.clock, description: memoryDescription });
    third.use(assignedTask('t3', { spec: mounting('old', { Labels: { keep: '1' } }) }));
    third.release('t3');
    const list = first.list.bind(first);
    vi.spyOn(first, 'list').mockImplementation(async (...which) =>
      list(...which).finally(() => api.node.volumes.set('n3', third)),
    );
    const { status, body } = await prune({ all: ['true'], [key]: [value] });
    expect([await third.has('old'), await first.has('data')]).toEqual([true, false]);
    expect([status, body['message']]).toEqual([
      504,
      expect.stringMatching(/^cannot prune old: node host-n3 does not answer.*\ndeleted: data$/),
    ]);
  });

  test('does not fail a prune that spares named volumes', async () => {
    expect(await prune({})).toMatchObject({
      status: 200,
      body: { Warnings: ['node host-n3 does not answer: its volumes are not pruned'] },
    });
  });

  test.each([
    ['a leader of 0.10.0, by its hostname', {}, ['unknown', 'unknown']],
    ['this release, by its id', { silentIds: ['gone'] }, ['unknown', { labels: {}, options: {} }]],
  ])('is recognised in the list of %s', (_, more, settings) => {
    const volumes = ['gone', 'new'].map((nodeId) => ({ name: 'data', nodeId, hostname: 'h', labels: {}, options: {} }));
    expect(readVolumeList({ volumes, silent: ['h'], ...more }).volumes.map((copy) => copy.settings)).toEqual(settings);
  });
});

describe('a volume that was created', () => {
  test('is the same wherever a task names it, and shows no password', async () => {
    const created = await api.post('/volumes/create', { Name: 'share', Driver: 'local', DriverOpts: nfs });
    expect([created.status, created.body]).toMatchObject([
      201,
      { Name: 'share', Scope: 'global', Options: { ...nfs, o: 'nfsvers=4,password=********' }, Status: { Nodes: [] } },
    ]);
    expect((await api.post('/volumes/create', { Name: 'share', DriverOpts: nfs })).status).toBe(201);
    const other = await api.post('/volumes/create', { Name: 'share', DriverOpts: { ...nfs, device: 'nas:/new' } });
    expect([other.status, other.body['message']]).toEqual([
      409,
      'volume "share" is type=nfs, device=nas:/srv, o=nfsvers=4,password=******** for the cluster, not type=nfs, device=nas:/new, o=nfsvers=4,password=********: use another name, or remove the volume first, which deletes its files',
    ]);
  });

  test('contradicts no service, and no service it', async () => {
    const DriverConfig = { Options: nfs };
    await api.service(web({ Name: 'one', TaskTemplate: mounting('share', { DriverConfig }) }));
    expect((await api.post('/volumes/create', { Name: 'share' })).body['message']).toContain(
      'for service one, not a plain',
    );
    const second = { ...nfs, device: 'other:/srv' };
    const two = web({ Name: 'two', TaskTemplate: mounting('share', { DriverConfig: { Options: second } }) });
    expect((await api.post('/services/create', two)).body['message']).toContain(
      'for service one, not type=nfs, device=other',
    );
    await api.service(web({ Name: 'two', TaskTemplate: mounting('share') }));
  });

  test('has one definition within a service', async () => {
    const Mounts = ['/a', '/b'].map((Target) => ({
      Type: 'volume',
      Source: 'share',
      Target,
      VolumeOptions: { DriverConfig: { Options: { ...nfs, device: `nas:${Target}` } } },
    }));
    const spec = web({ TaskTemplate: { ContainerSpec: { Image: 'nginx', Mounts } } });
    expect((await api.post('/services/create', spec)).body['message']).toContain('for the mount at /a, not type=nfs');
  });

  test('hides no files of a local volume', async () => {
    const { status, body } = await api.post('/volumes/create', { Name: 'old', DriverOpts: nfs });
    expect([status, body['message']]).toEqual([
      409,
      'volume "old" has files on host-n3: use another name, or remove it first, which deletes them',
    ]);
  });

  test.each([
    [
      { Driver: 'rexray' },
      404,
      'volume plugin "rexray" not found on any node: start it with its socket in /run/docker/plugins',
    ],
    [{ DriverOpts: { type: 'nfs' } }, 400, 'missing required option: "device"'],
    [{ ClusterVolumeSpec: { Group: 'x' } }, 501, 'cluster volumes (CSI) are not supported yet'],
    [{ Name: 'x' }, 400, 'volume name is too short, names should be at least two alphanumeric characters'],
  ])('is refused: %j', async (more, status, message) => {
    expect(await api.post('/volumes/create', { Name: 'bad', ...more })).toMatchObject({ status, body: { message } });
  });
});

test.each([
  [1, 1],
  [2, 1],
  [3, 0],
])('beside an unmarked copy of generation 2, a prune finds of generation %i this many old ones: %i', (old, count) => {
  const copy = (generation: number) => ({ name: 'data', createdAt: 1, stamp: { lineage: 'main', generation } });
  const volumes = [copy(2), { ...copy(old), mark: { state: 'old', moveId: 'm' } }];
  expect(listPrunableCopies({ volumes, silent: [] }, 'data')).toHaveLength(count);
});
