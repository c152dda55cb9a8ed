import { expect, test } from 'vitest';
import { MemoryStore } from '../manager/store/store.ts';
import type { Mount } from '../model/spec.ts';
import { listTaskVolumes } from '../tasks/mounts.ts';
import { assignedTask } from '../worker/testing/tasks.ts';
import { fillInDefinitions } from './definitions.ts';

const mount = (Source: string, VolumeOptions?: Mount['VolumeOptions']): Mount => ({
  Type: 'volume',
  Source,
  Target: '/d',
  ...(VolumeOptions && { VolumeOptions }),
});
const taskWith = (...Mounts: Mount[]) =>
  assignedTask('t1', { slot: 3, spec: { ContainerSpec: { Image: 'x', Mounts } } });
const Options = { type: 'nfs', device: 'nas:/srv' };

test('the volumes of a task have the names that its templates expand to', () => {
  const task = taskWith(mount('data'), mount('data-{{.Task.Slot}}'), mount('of-{{.Node.Hostname}}'), mount(''));
  expect(listTaskVolumes(task, undefined).map(({ name }) => name)).toEqual(['data', 'data-3']);
  const description = { hostname: 'h1', platform: { architecture: 'x86_64', os: 'linux' } } as never;
  expect(listTaskVolumes(task, { description }).map(({ name }) => name)).toEqual(['data', 'data-3', 'of-h1']);
});

test('a node gets the options of a volume from the cluster, or from a service that has them', async () => {
  const store = new MemoryStore({ proposer: null, now: () => 0 });
  await store.transact((tx) => {
    tx.create('volume', { id: 'share-3', spec: { Name: 'share-3', Labels: { a: 'b' }, DriverOpts: Options } });
    const ContainerSpec = { Image: 'x', Mounts: [mount('media', { DriverConfig: { Options } })] };
    const spec = { Name: 'web', Labels: {}, Mode: {}, TaskTemplate: { ContainerSpec } };
    tx.create('service', { id: 's1', spec, specVersion: 1 });
  });
  const task = taskWith(mount('share-{{.Task.Slot}}', { NoCopy: true }), mount('media'), mount('plain')) as never;
  const DriverConfig = { Name: 'local', Options };
  expect(fillInDefinitions(store.view, task).ContainerSpec.Mounts).toEqual([
    mount('share-{{.Task.Slot}}', { NoCopy: true, Labels: { a: 'b' }, DriverConfig }),
    mount('media', { Labels: {}, DriverConfig }),
    mount('plain'),
  ]);
});
