/** What `stack diff` says of a service whose write waits, or was dropped. */
import { expect, test } from 'vitest';
import { completed, describeServer, describeShop, Rig } from './rig.ts';

const diff = (rig: Rig) => rig.run('stack diff --resolve-image never shop');
const added = () => describeServer('added:1', { depends_on: { migrate: completed } });

test('a first start that only waits is no difference, and the same deploy waits for it', async () => {
  const rig = await Rig.open(describeShop());
  rig.services.added = added();
  await rig.deploy({ migrate: 'long:2' }, '-d');
  expect(await diff(rig)).toMatchObject({ code: 0, text: expect.not.stringContaining('replaced') });
  const { code, text } = await rig.deploy();
  expect([code, rig.listRunning('added')], text).toEqual([0, ['added:1']]);
});

test('a first start that waits follows the migration of the next deploy', async () => {
  const rig = await Rig.open(describeShop());
  rig.services.added = added();
  await rig.deploy({ migrate: 'long:2' }, '-d');
  const { code, text } = await rig.deploy({ migrate: 'bad:3' });
  expect([code, rig.listRunning('added')], text).toEqual([1, []]);
  expect(await diff(rig)).toMatchObject({
    code: 1,
    text: expect.stringContaining('it could not start, and tries again'),
  });
});

test.each([
  ['long:2', '-d', 'its waiting update is replaced'],
  ['bad:2', '--wait', 'its dropped update is forgotten'],
])('after the migration %s and a deploy with %s, the old file says "%s"', async (migrate, flags, note) => {
  const rig = await Rig.open(describeShop());
  await rig.deploy({ migrate, api: 'api:2' }, flags);
  // This only writes the file.
  await rig.deploy({ api: 'api:1' }, '--dry-run');
  expect(await diff(rig)).toMatchObject({ code: 1, text: expect.stringContaining(note) });
});
