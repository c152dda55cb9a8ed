import { expect, test } from 'vitest';
import { silentLog } from '../../lib/log.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import type { ImageFacts } from '../../model/messages/image.ts';
import { ImageCollector } from './image-collector.ts';

const hourMs = 3600_000;
const weekMs = 7 * 24 * hourMs;
const full = (tag: string) => `docker.io/library/app:${tag}`;

/** A disk of 100 bytes with images of 5, by tag and time since their last use. */
function nodeWith(ages: Record<string, number | 'imported'>, freeBytes = 50) {
  const clock = new VirtualClock();
  const node = { freeBytes, tasks: [] as string[], needed: [] as string[], hasLeader: true, onAsked() {} };
  let stored = Object.entries(ages).map(([tag, age]): ImageFacts => {
    const image = { name: full(tag), digest: tag, storedAt: 0, sizeBytes: 5 };
    return age === 'imported' ? image : { ...image, usedAt: clock.now() - age };
  });
  const collector: ImageCollector = new ImageCollector({
    clock,
    log: silentLog,
    tasks: { list: () => node.tasks.map((tag) => ({ task: { spec: { ContainerSpec: { Image: `app:${tag}` } } } })) },
    images: {
      list: async () => stored,
      measure: async () => ({ images: stored, totalBytes: 5 * stored.length }),
      disks: async () => [{ path: '/data', freeBytes: node.freeBytes, totalBytes: 100, hasImages: true }],
      async markUsed(name) {
        stored = stored.map((image) => (image.name === name ? { ...image, usedAt: clock.now() } : image));
      },
      async measureFreed(_digests, removal) {
        const before = node.freeBytes;
        await removal();
        return node.freeBytes - before;
      },
      async remove(name) {
        stored = stored.filter((image) => image.name !== name);
        node.freeBytes += 5;
      },
    },
    send(message) {
      if (!node.hasLeader || message.kind !== 'unusedImages') return false;
      node.onAsked();
      collector.collect(message.names.filter((name) => !node.needed.map(full).includes(name)));
      return true;
    },
  });
  collector.start();
  const leftAfter = (ms: number) => clock.advance(ms).then(() => stored.map(({ digest }) => digest));
  return Object.assign(node, { collector, leftAfter });
}

test('an image goes a week after its last use, unless it is needed or was imported', async () => {
  const node = nodeWith({ old: weekMs, young: weekMs - hourMs, running: weekMs, previous: weekMs, own: 'imported' });
  Object.assign(node, { tasks: ['running'], needed: ['previous'] });
  expect(await node.leftAfter(1)).toEqual(['young', 'running', 'previous', 'own']);
  node.tasks = [];
  expect(await node.leftAfter(2 * hourMs)).toEqual(['running', 'previous', 'own']);
});

test('when space is short, the least recently used go until there is enough', async () => {
  expect(await nodeWith({ b: 2, a: 1, c: 3, own: 'imported' }, 6).leftAfter(1)).toEqual(['a', 'own']);
});

test('a task that arrives while the leader answers keeps its image', async () => {
  const node = nodeWith({ a: weekMs, b: weekMs });
  node.onAsked = () => void node.tasks.push('a');
  expect(await node.leftAfter(1)).toEqual(['a']);
  expect(await node.collector.answer({ kind: 'removeImages', names: [full('a')] })).toEqual({
    images: [],
    totalBytes: 0,
  });
});

test('without a leader nothing goes; the node warns until there is space', async () => {
  const node = nodeWith({ a: weekMs }, 7);
  node.hasLeader = false;
  expect(await node.leftAfter(1)).toEqual(['a']);
  expect(node.collector.problems()).toEqual([
    {
      kind: 'disk',
      message: expect.stringContaining('the disk of /data is 93% full'),
      disk: { path: '/data', hasImages: true },
    },
  ]);
  node.hasLeader = true;
  expect(await node.leftAfter(60_000)).toEqual([]);
  expect(node.collector.problems()).toEqual([]);
});
