import { expect, test } from 'vitest';
import { rights } from '../access/rights.ts';
import { runContainer } from '../testing/container.ts';
import { TestApi } from '../testing/fake-node.ts';

test.each(['GET', 'PUT'] as const)('%s of an archive says why it cannot work', async (method) => {
  const api = await TestApi.make();
  await runContainer(api);
  await api.node.addNode('old');
  const { description } = api.node.store.view.get('node', 'old');
  await api.node.addNode('dev', { description: { ...description, streams: true } });
  await api.post('/volumes/create', { Name: 'nfs', DriverOpts: { type: 'nfs', device: 'nas:/srv' } });
  const refusal = async (name: string, node: string) =>
    (await api.send({ method, url: `/tscluster/volumes/${name}/archive?node=${node}` })).body['message'];
  expect(await refusal('data', 'old')).toContain('older version: upgrade it');
  expect(await refusal('data', 'dev')).toContain('"tscluster dev" have no files');
  expect(await refusal('data', 'none')).toContain('not found');
  expect(await refusal('nfs', 'dev')).toContain('not a plain volume');
  expect(await refusal('a%2Fb', 'dev')).toContain('volume name');
  expect(rights[`${method} /tscluster/volumes/:id/archive`]).toBe('full');
  await api.app.close();
});
