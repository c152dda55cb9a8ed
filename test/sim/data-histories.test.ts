/** What the seeds of `operator/data` have found, reduced to its commands. Their judge fails a history that goes wrong. */
import { expect, test } from 'vitest';
import { serviceNames } from './operator/data/commands.ts';
import { bind, change, playScript, volume } from './operator/data/script.ts';

test('a second server on a volume above a kept one is refused in the same round', async () => {
  let said = '';
  await playScript({
    first: { image: 'postgres:17', mounts: [volume('d', '/var/lib/postgresql')] },
    steps: [async (commands) => ({ said } = await commands.change({ replicas: 2 }))],
  });
  expect(said).toMatch(/--leave-volume/);
  expect(said).toMatch(/two database servers/);
});

test.each([
  ['a kept volume', { image: 'site:empty-above' }],
  ['a named volume', { mounts: [volume('d', '/srv')] }],
  ['a bind', { mounts: [bind('one', '/srv')] }],
])("an image's new VOLUME hides no files of %s above it, also after stack rm", async (_, first) => {
  const { tokens } = await playScript({
    first,
    steps: [change({ image: 'site:empty-1' }), (commands) => commands.remove(), (commands) => commands.repeat()],
  });
  expect(tokens.handovers).toBe(4);
});

test('a VOLUME with code follows its image, although the volume above it has a copy of the first', async () => {
  const { tokens } = await playScript({
    first: { image: 'site:filled-1', mounts: [volume('d', '/srv')], writes: 'never' },
    steps: [change({ image: 'site:filled-2' })],
  });
  expect(tokens.running.map((one) => one.read(one.codePlaces[1]))).toEqual(['site:filled-2']);
});

test.each([
  ['a tmpfs', { type: 'tmpfs' }],
  ['a read-only volume', { ...volume('d'), isReadOnly: true }],
])("a database's VOLUME is kept below %s", async (_, above) => {
  const { tokens } = await playScript({
    first: { image: 'postgres:17', mounts: [{ ...above, target: '/var/lib/postgresql' }] },
    steps: [change({ image: 'postgres:17.1' })],
  });
  expect(tokens.handovers).toBe(1);
});

test("a rename back is refused if that name's kept volume would cover the files", async () => {
  const [first, second] = serviceNames;
  const renamed = { name: second, image: 'site:empty-above', mounts: [volume('d', '/srv')] };
  let said = '';
  await playScript({
    first: { image: 'site:empty-1' },
    steps: [
      change(renamed, { consents: true, keepsStrays: true }),
      async (commands) => ({ said } = await commands.change({ name: first })),
    ],
  });
  expect(said).toContain('--leave-volume shop_d');
});

test('a volume that moves read-only to the place of a mount below it is refused too', async () => {
  const uploads = '/srv/data/uploads';
  let said = '';
  await playScript({
    first: { mounts: [volume('d'), volume('e', uploads)] },
    steps: [
      async (commands) =>
        ({ said } = await commands.change({ mounts: [{ ...volume('d', uploads), isReadOnly: true }] })),
    ],
  });
  expect(said).toContain('--leave-volume shop_d');
});
