import { beforeEach, expect, test } from 'vitest';
import { MemoryStore } from '../store/store.ts';
import { recordImage, removeImage } from './pushed-images.ts';
import { removeStackImages } from './stack-images.ts';

let store: MemoryStore;
let now: number;

const idOf = (number: number) => `sha256:${String(number).padStart(64, '0')}`;
const specOf = (Name: string, Image: string) => ({ Name, Labels: {}, TaskTemplate: { ContainerSpec: { Image } } });
const listNames = () => [...store.view.list('image')].map(({ names }) => names.join());
const remove = (ask?: unknown) => removeStackImages({ store, ask }, { id: 'shop' });

function record(number: number, names: readonly string[], repository = names[0].split(':')[0]) {
  const image = { id: idOf(number), mediaType: '', size: 1, totalBytes: 1, platforms: [] };
  return recordImage({ store }, { image, repository, names, nodeId: 'm1' });
}

function addService(image: string, more = {}) {
  return store.transact((tx) => tx.create('service', { id: 'other', spec: specOf('other', image), ...more }));
}

beforeEach(() => {
  now = 0;
  store = new MemoryStore({ proposer: null, now: () => now });
});

test('all images of the stack go, also those that have lost their tag, and no others', async () => {
  for (let number = 1; number <= 100; number++) await record(number, [`shop/web:${number % 60}`]);
  const others = ['shop:1', 'shop2/web:1', 'my/shop/web:1', 'ghcr.io/shop/web:1'];
  for (const [at, name] of others.entries()) await record(200 + at, [name]);
  expect((await remove()).Removed).toHaveLength(100);
  expect(listNames()).toEqual(others);
});

const pinned = `shop/web:1@${idOf(1)}`;
test.each([
  ['a service', () => addService(pinned)],
  ['a service without a digest', () => addService('docker.io/shop/web:1')],
  ['a service with an earlier digest', () => addService(`shop/web:1@${idOf(9)}`)],
  ['a service with only the digest', () => addService(`app@${idOf(1)}`)],
  ['a waiting spec', () => addService('nginx', { next: { spec: specOf('other', pinned), after: [], at: 0 } })],
  ['a revision', () => store.transact((tx) => tx.create('revision', { id: 'r', spec: specOf('other', pinned) }))],
])('an image stays that %s names', async (_, use) => {
  await record(1, ['shop/web:1']);
  await record(2, ['shop/web:2']);
  await use();
  expect((await remove()).Warnings).toEqual(['image shop/web:1 stays, because it is in use by service other']);
  expect(listNames()).toEqual(['shop/web:1']);
});

test('an image that another stack has built too only loses its name', async () => {
  await record(1, ['shop/web:1', 'blog/web:1']);
  await addService(`blog/web:1@${idOf(1)}`);
  expect(await remove()).toMatchObject({ Removed: ['shop/web:1'], Warnings: [] });
  expect(listNames()).toEqual(['blog/web:1']);
});

test('nodes lose their copies, but no imported image and none that a spec names', async () => {
  await store.transact((tx) => {
    for (const id of ['up', 'down']) tx.create('node', { id, spec: {}, status: {}, description: { Hostname: id } });
  });
  await addService(pinned);
  const pulled = [pinned, `shop/web:1@${idOf(2)}`, 'shop/busy:1', 'blog/web:1'];
  let images = [...pulled.map((name) => ({ name: `docker.io/${name}`, usedAt: 0 })), { name: 'docker.io/shop/own:1' }];
  const ask = async (nodeId: string, { kind, names = [] }) => {
    if (nodeId === 'down') return undefined;
    const gone = images.filter(({ name }) => names.includes(name) && !name.includes('busy'));
    images = images.filter((image) => !gone.includes(image));
    return { inventory: { images: kind === 'listImages' ? images : gone, totalBytes: 0 } };
  };
  expect(await remove(ask)).toMatchObject({ RemovedCopies: 1, BusyNodes: ['up'], NodeWarnings: { length: 1 } });
  const left = [pinned, 'shop/busy:1', 'blog/web:1', 'shop/own:1'];
  expect(images.map(({ name }) => name)).toEqual(left.map((name) => `docker.io/${name}`));
});

test('image rm passes for ten minutes on a name that has left with its stack, and removes a new push', async () => {
  const removeByName = () => removeImage({ store }, { name: 'shop/web' });
  await record(1, ['shop/web:latest']);
  await remove();
  await removeByName();
  await record(2, ['shop/web:latest']);
  await removeByName();
  expect(listNames()).toEqual([]);
  now += 600_000;
  await expect(removeByName()).rejects.toThrow('No such image');
});
