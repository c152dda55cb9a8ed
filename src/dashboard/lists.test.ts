import { expect, test } from 'vitest';
import { anonymousLabel } from '../model/volumes/volume.ts';
import { listedNames, lists } from './lists.ts';

const moves = async () => [];

test('an anonymous volume offers no move, and a move is no warning', async () => {
  const data = { Name: 'data', Driver: 'local', Labels: {}, Status: { Nodes: [{ Node: 'n1', Size: 1 }] } };
  const list = async () => ({
    Volumes: [data, { ...data, Name: 'abc-1', Labels: { [anonymousLabel]: '' } }],
    Warnings: ['node n3 does not answer', 'moving volume "data" from node n1 to n2: copying'],
    Moves: ['moving volume "data" from node n1 to n2: copying'],
  });
  expect(await lists.volumes({ volumes: { list, moves } }, { now: 0 })).toMatchObject({
    rows: [{ canMove: true }, { canMove: false }],
    notes: [{ text: 'node n3 does not answer' }],
  });
});

test('a volume on a node that is down is marked, has no user and offers no move', async () => {
  const Nodes = [{ Node: 'n1', Size: -1, UsedBy: ['db.1'], NodeDown: true }];
  const list = async () => ({ Volumes: [{ Name: 'data', Driver: 'local', Status: { Nodes } }] });
  expect((await lists.volumes({ volumes: { list, moves } }, { now: 0 })).rows).toMatchObject([
    { canMove: false, cells: { Node: { text: 'n1', level: 'critical' }, 'Used by': '(node is down)' } },
  ]);
});

test.each([
  ['that each replica has for itself', [['web.1'], ['web.2']], [false, false]],
  ['with one copy in use', [[], ['web.2']], [false, true]],
])('a volume %s offers a move only where the leader accepts one', async (_, users, canMove) => {
  const Nodes = users.map((UsedBy, at) => ({ Node: `n${at + 1}`, UsedBy }));
  const list = async () => ({ Volumes: [{ Name: 'cache', Driver: 'local', Status: { Nodes } }] });
  expect((await lists.volumes({ volumes: { list, moves } }, { now: 0 })).rows.map((row) => row.canMove)).toEqual(
    canMove,
  );
});

test('a config is used by the service whose error page it is', async () => {
  const Labels = { 'tscluster.routes': 'a.test:80,error_page=sorry' };
  const client = {
    configs: { list: async () => [{ ID: 'c', Spec: { Name: 'sorry' } }] },
    services: { list: async () => [{ ID: 's', Spec: { Name: 'web', Labels, TaskTemplate: { ContainerSpec: {} } } }] },
  };
  expect((await lists.configs(client, { now: 0 })).rows).toMatchObject([{ cells: { 'Used by': { text: 'web' } } }]);
});

test.each([
  ['stays while its node is down', {}, 1],
  ['stays if it has another cause', { state: 'ready', cause: 'the disk is full' }, 1],
  ['goes when its node is back', { state: 'ready' }, 0],
  ['goes with its node', { To: 'x1y2z3' }, 0],
  ['goes with its volume', { Name: 'other' }, 0],
  ['goes with the next move of its volume', { later: [{ Volumes: ['data'], Phase: 'done' }] }, 0],
])('the warning of a failed move %s', async (_, scene, count) => {
  const { state = 'down', cause = 'node n2 is down', To = 'n2', Name = 'data', later = [] } = scene;
  const failed = { Volumes: ['data'], From: 'n1', To, Phase: 'failed', Message: `could not move: ${cause}` };
  const makeNode = (Hostname: string, State: string) => ({ Description: { Hostname }, Status: { State } });
  const client = {
    volumes: { list: async () => ({ Volumes: [{ Name }] }), moves: async () => [failed, ...later] },
    nodes: { list: async () => [makeNode('n1', 'ready'), makeNode('n2', state)] },
  };
  expect((await lists.volumes(client, { now: 0 })).notes).toHaveLength(count);
});

const saved = { Node: 'n1', LastBackup: '2026-01-01T03:30:00Z', Claim: { Slots: ['db.1'] } };

test.each([
  ['on a dead node', true, { ...saved, NodeDown: true }],
  ['whose folder is missing', true, { ...saved, Claim: { State: 'missing', Slots: [] } }],
  ['that is at hand', false, saved],
  ['without a backup', false, { ...saved, NodeDown: true, LastBackup: undefined }],
  ['that its task has left', false, { ...saved, NodeDown: true, Claim: undefined }],
])('a volume %s offers a restore: %s', async (_, canRestore, copy) => {
  const list = async () => ({ Volumes: [{ Name: 'data', Status: { Nodes: [copy] } }] });
  expect((await lists.volumes({ volumes: { list, moves } }, { now: 0 })).rows).toMatchObject([{ canRestore }]);
});

test('a secret that a setting names is in use, and a config of that name is not', async () => {
  const files = { list: async () => ['offsite', 'chat', 'spare'].map((Name) => ({ ID: Name, Spec: { Name } })) };
  const Labels = { 'tscluster.backup-to': 'offsite', 'tscluster.notify': 'chat' };
  const info = async () => ({ Swarm: { Cluster: { Spec: { Labels } } } });
  const client = { secrets: files, configs: files, services: { list: async () => [] }, info };
  const listUsers = async (kind) => (await lists[kind](client)).rows.map(({ cells }) => cells['Used by']);
  const nobody = { text: '', services: [] };
  expect(await listUsers('secrets')).toEqual(['backups (--backup-to)', 'notifications (--notify)', nobody]);
  expect(await listUsers('configs')).toEqual([nobody, nobody, nobody]);
});

test('an image has one row, with its version, its age, whether it has its tag, and what runs it', async () => {
  const [good, bad, old] = [...'abc'].map((digit) => `sha256:${digit.repeat(64)}`);
  const common = { nodeId: 'n1', storedAt: 5_000, sizeBytes: 1, neededBy: [] };
  const images = [
    { ...common, name: `docker.io/library/app@${good}`, digest: good },
    { ...common, name: `docker.io/library/app@${good}`, digest: good, nodeId: 'n2', storedAt: 9_000 },
    { ...common, name: 'docker.io/library/app:latest', digest: bad },
    { ...common, name: `docker.io/library/app@${old}`, digest: old },
  ];
  const Spec = { ContainerSpec: { Image: `app:latest@${good}` } };
  const { rows } = await lists.images({
    images: { list: async () => ({ images, warnings: [] }) },
    tasks: { list: async () => [{ ServiceID: 's', NodeID: 'n1', Spec, Status: { State: 'running' } }] },
    services: { list: async () => [{ ID: 's', Spec: { Name: 'web' } }] },
  });
  expect(rows).toMatchObject([
    {
      name: 'app',
      cells: {
        Tag: '(was latest)',
        Version: 'sha256:aaaaaaaaaaaa',
        'Run by': { text: 'web' },
        Stored: { at: 5_000 },
        Nodes: { text: '2' },
      },
    },
    { name: 'app', cells: { Tag: 'latest', 'Run by': { text: '' }, Nodes: { text: '1' } } },
    { name: 'app', cells: { Tag: '<none>' } },
  ]);
});

test.each(['secrets', 'configs', 'networks'])(
  'the list of %s reads each spec no more often for more objects',
  async (kind) => {
    const countReads = async (count: number) => {
      let reads = 0;
      const ids = Array.from({ length: count }, (_, at) => `o${at}`);
      const objects = { list: async () => ids.map((ID) => ({ ID, Id: ID, Name: ID, Spec: { Name: ID } })) };
      const ContainerSpec = { Secrets: [{ SecretID: 'o0' }, { SecretID: 'o0' }], Configs: [{ ConfigID: 'o0' }] };
      const Spec = {
        Name: 'web',
        Labels: {},
        get TaskTemplate() {
          reads += 1;
          return { ContainerSpec, Networks: [{ Target: 'o0' }] };
        },
      };
      const services = { list: async () => [{ ID: 's', Spec }] };
      const { rows } = await lists[kind]({ [kind]: objects, services, info: async () => ({ Swarm: {} }) });
      expect(rows.slice(0, 2).map(({ cells }) => cells['Used by'].text)).toEqual(['web', '']);
      return reads;
    };
    expect(await countReads(100)).toBe(await countReads(2));
  },
);

test('the search finds names without a list of services or tasks', async () => {
  const named = { list: async () => [{ Name: 'a', Spec: { Name: 'a' } }] };
  const client = {
    routes: { list: async () => ({ Routes: [{ URL: 'a' }] }) },
    volumes: { list: async () => ({ Volumes: [{ Name: 'a' }] }) },
    images: { list: async () => ({ images: [{ name: 'docker.io/library/a:1', digest: 'd', neededBy: [] }] }) },
    networks: named,
    secrets: named,
    configs: named,
  };
  for (const listNames of Object.values(listedNames)) expect(await listNames(client)).toEqual(['a']);
});
