import { beforeEach, expect, test } from 'vitest';
import { readsQueueHeader } from '../../model/messages/service-write.ts';
import { filters, TestApi, web } from '../testing/fake-node.ts';

let api: TestApi;
const Labels = { 'tscluster.depends-on': 'migrate=service_completed_successfully' };
const read = () => api.node.store.view.serviceByName('web');
const inspect = async (headers = {}) => (await api.send({ method: 'GET', url: '/services/web', headers })).body;
const post = ({ Version, Spec }, changes = {}) =>
  api.post(`/services/web/update?version=${Version.Index}`, { ...Spec, ...changes });
const countUpToDate = async (headers = {}) =>
  (await api.send({ method: 'GET', url: `/tasks?filters=${filters({ '_up-to-date': ['true'] })}`, headers })).body
    .length;

async function queue(container = {}, task = {}): Promise<void> {
  const TaskTemplate = { ContainerSpec: { Image: 'nginx:2', ...container }, ...task };
  expect((await post(await inspect(), { TaskTemplate })).status).toBe(200);
}

function drop(): Promise<void> {
  const next = { ...read().next, failure: { text: 'it has failed', at: api.node.clock.now() } };
  return api.node.store.transact((tx) => tx.update('service', { ...read(), next }));
}

beforeEach(async () => {
  api = await TestApi.make();
  await api.node.addTask('task', await api.service(web({ Labels })), { specVersion: 1 });
  await api.service(web({ Name: 'migrate', Mode: { ReplicatedJob: {} } }));
});

test('our client and others get their own answers, also from the cache', async () => {
  await queue();
  const ours = { [readsQueueHeader]: '1' };
  const listImages = async (headers = {}) =>
    (await api.send({ method: 'GET', url: '/services', headers })).body.map(
      ({ Spec }) => Spec.TaskTemplate.ContainerSpec.Image,
    );
  expect([await listImages(ours), await countUpToDate(ours)]).toEqual([['nginx:latest', 'nginx:latest'], 1]);
  expect([await listImages(), await countUpToDate()]).toEqual([['nginx:2', 'nginx:latest'], 0]);
  expect((await inspect()).UpdateStatus).toMatchObject({
    State: 'updating',
    Message: 'update waits: service migrate has to complete first',
  });
});

test('a spec that was read before a write was queued or dropped is not taken', async () => {
  const running = await inspect();
  await queue();
  const waiting = await inspect();
  const refused = { body: { message: expect.stringContaining('out of sequence') } };
  expect(await post(running)).toMatchObject(refused);
  await drop();
  expect(await post(waiting)).toMatchObject(refused);
  expect(await inspect()).toMatchObject({ Spec: running.Spec, UpdateStatus: { State: 'paused' } });
});

test('a prune keeps what a waiting spec needs, until that is dropped', async () => {
  await api.post('/networks/create', { Name: 'back', Driver: 'overlay' });
  await api.post('/volumes/create', { Name: 'files' });
  const Mounts = [{ Type: 'volume', Source: 'files', Target: '/d', ReadOnly: true }];
  await queue({ Mounts }, { Networks: [{ Target: 'back' }] });
  const dangling = `?filters=${filters({ dangling: ['true'] })}`;
  const countUnused = async () => [
    (await api.get(`/networks${dangling}`)).body.length,
    (await api.get(`/volumes${dangling}`)).body.Volumes.length,
  ];
  expect(await countUnused()).toEqual([0, 0]);
  await drop();
  expect(await countUnused()).toEqual([1, 1]);
});
