import { beforeEach, expect, test } from 'vitest';
import { MemoryStore } from '../store/store.ts';
import { recordImage } from './pushed-images.ts';

let store: MemoryStore;

const idOf = (number: number) => `sha256:${String(number).padStart(64, '0')}`;

function record(number: number, names: readonly string[] = []) {
  const image = { id: idOf(number), mediaType: '', size: 1, totalBytes: 1, platforms: [] };
  return recordImage({ store }, { image, repository: 'web', names, nodeId: 'm1' });
}

beforeEach(async () => {
  store = new MemoryStore({ proposer: null, now: () => 0 });
  await record(1, ['web:live']);
});

test('image 2,001 is refused and takes no name, but a known one may come again', async () => {
  for (let number = 2; number <= 2_000; number++) await record(number);
  await expect(record(2_001, ['web:live'])).rejects.toThrow('the cluster has 2000 pushed images');
  await record(1, ['web:1']);
  expect(store.view.get('image', idOf(1)).names).toEqual(['web:live', 'web:1']);
});

test('name 101 of an image is refused, and stays where it is', async () => {
  for (let number = 1; number <= 100; number++) await record(2, [`web:${number}`]);
  await expect(record(2, ['web:live'])).rejects.toThrow('this image has 100 names');
  expect(store.view.get('image', idOf(1)).names).toEqual(['web:live']);
});
