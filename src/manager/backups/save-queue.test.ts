import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { listGroupsToSave } from '../../volumes/backups/backups.ts';
import { SaveQueue } from './save-queue.ts';

/** A node with a claim for each volume, given as its slots. */
function nodeOf(id: string, slotsByVolume: Record<string, readonly string[]>) {
  const stamp = { lineage: 'c', generation: 1 };
  return {
    id,
    claims: Object.entries(slotsByVolume).map(([volume, slots]) => ({ volume, state: 'bound', slots, stamp })),
  };
}

/** The names of volumes give their modes. */
function viewOf(...nodes: ReturnType<typeof nodeOf>[]) {
  const volumeOf = (name: string) => ({
    spec: { Labels: { 'tscluster.backup': /^live|^false/.exec(name)?.[0] ?? 'true' } },
  });
  return {
    list: () => nodes,
    get: (table: string, id: string) => (table === 'node' ? nodes.find((node) => node.id === id) : volumeOf(id)),
    serviceByName: () => undefined,
  };
}

test('slots connect volumes, also by way of others, but not by way of one that is live or not saved', () => {
  const node = nodeOf('n1', {
    a: ['x.1'],
    b: ['y.1', 'z.1'],
    live: ['z.1', 'q.1'],
    false: ['z.1', 'q.1'],
    c: ['x.1', 'y.1'],
    d: ['q.1'],
  });
  expect(listGroupsToSave(viewOf(node), node)).toEqual([['a', 'b', 'c'], ['live'], ['d']]);
});

test('each volume is in one group, and no slot in two', async () => {
  await fc.assert(
    fc.property(fc.array(fc.subarray(['a.1', 'b.1', 'c.1', 'd.1', 'e.1', 'f.1'], { maxLength: 2 })), (slots) => {
      const node = nodeOf('n1', { ...slots });
      const groups = listGroupsToSave(viewOf(node), node);
      expect(groups.flat().sort()).toEqual(Object.keys(slots).sort());
      const used = groups.flatMap((names) => [...new Set(names.flatMap((name) => slots[name]))]);
      expect(used).toEqual([...new Set(used)]);
    }),
    { seed: 1 },
  );
});

test('grouping reads the slots of each of 500 volumes as often as those of each of 50', () => {
  const [few, many] = [50, 500].map((count) => {
    const node = nodeOf('n1', { ...Array.from({ length: count }, (_, index) => [`s${index}.1`]) });
    let reads = 0;
    for (const claim of node.claims) {
      const { slots } = claim;
      Object.defineProperty(claim, 'slots', { get: () => (reads++, slots) });
    }
    expect(listGroupsToSave(viewOf(node), node)).toHaveLength(count);
    return reads / count;
  });
  expect(many).toBe(few);
});

test('a run finds a volume that joins a group, and one that moves to a node that is done', () => {
  const queue = new SaveQueue(0);
  const take = (view) => {
    const group = queue.next(view, 0);
    if (group !== undefined) queue.end(group);
    return group && `${group.node.id} ${group.names}`;
  };
  expect(take(viewOf(nodeOf('n1', { a: ['a.1'] }), nodeOf('n2', { b: ['b.1'], c: ['c.1'] })))).toBe('n1 a');
  const later = viewOf(nodeOf('n1', { a: ['a.1'], c: ['c.1'] }), nodeOf('n2', { b: ['b.1'], log: ['b.1'] }));
  expect([take(later), take(later), take(later)]).toEqual(['n2 b,log', 'n1 c', undefined]);
});
