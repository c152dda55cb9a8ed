import { expect, test } from 'vitest';
import { nameOldCopy, readReplacedAt } from '../../model/volumes/replaced-copy.ts';
import { anonymousLabel } from '../../model/volumes/volume.ts';
import { memoryDescription } from '../../worker/executor/memory.ts';
import { MemoryVolumes } from '../../worker/executor/memory-volumes.ts';
import { filters, TestApi } from '../testing/fake-node.ts';

const dayMs = 24 * 3_600_000;

/** A node whose volumes have old copies of these ages in days. */
async function withCopies(ages: Record<string, number[]>, labels = {}) {
  const api = await TestApi.make();
  const { clock } = api.node;
  const disk = new MemoryVolumes({ clock, description: memoryDescription });
  const names: string[] = [];
  for (const [of, days] of Object.entries(ages)) {
    disk.import(of, 'rows');
    for (const name of days.map((age) => nameOldCopy(of, clock.now() - age * dayMs))) {
      await disk.moves.create(
        { name, labels, options: {}, createdAt: 1, usedBy: '' },
        { state: 'old', moveId: 'import', of },
      );
      names.push(name);
    }
  }
  await api.node.addNode('n2', { volumes: await disk.list(false) });
  const empty = new MemoryVolumes({ clock, description: memoryDescription });
  api.node.volumes.set(api.node.info().nodeId, empty).set('n2', disk);
  const left = async () => (await disk.list(false)).flatMap(({ name, mark }) => (mark ? name : []));
  return { api, names, left };
}

test('the name of an old copy tells when it was replaced, in the form of every release', () => {
  const at = Date.parse('2026-01-02T03:04:05.678Z');
  expect(nameOldCopy('a.old-1', at)).toBe('a.old-1.old-20260102T030405.678Z');
  expect(['a.old-1.old-20260102T030405.678Z', 'a.old-1', '2026'].map(readReplacedAt)).toEqual([
    at,
    undefined,
    undefined,
  ]);
});

test('a plain prune keeps all replaced files for seven days, and names them', async () => {
  const { api, names, left } = await withCopies({ data: [2, 1, 8], logs: [6.9], cache: [7] });
  const { body } = await api.post('/volumes/prune');
  const kept = [names[0], names[1], names[3]];
  expect(await left()).toEqual(kept);
  expect(body['VolumesDeleted']).toHaveLength(2);
  expect(body['Warnings']).toEqual(kept.map((name) => expect.stringContaining(`kept ${name} on host-n2 until `)));
});

test.each([
  ['a client that prunes named volumes unasked', '/v1.41', {}],
  ['a volume without a name', '', { [anonymousLabel]: '' }],
])('it keeps them for %s, too', async (_, version, labels) => {
  const { api, names, left } = await withCopies({ data: [1] }, labels);
  expect((await api.post(`${version}/volumes/prune`)).body['Warnings']).toHaveLength(1);
  expect(await left()).toEqual(names);
});

test('they go when they are named, or with all', async () => {
  const { api, names, left } = await withCopies({ data: [1], logs: [1] });
  expect((await api.delete(`/volumes/${names[0]}`)).status).toBe(204);
  expect(await left()).toEqual([names[1]]);
  expect((await api.post(`/volumes/prune?filters=${filters({ all: ['true'] })}`)).body).not.toHaveProperty('Warnings');
  expect(await left()).toEqual([]);
});
