/** A stopped stack gets code, and its start is the first try of that code. */
import { expect, test } from 'vitest';
import { describeShop, Rig } from './rig.ts';

/** Stops the stack, deploys `web:2` with this image for the API, and starts the stack. */
async function startAfterDeploy(api: string) {
  const rig = await Rig.open(describeShop());
  await rig.run('stack stop shop');
  await rig.deploy({ api, web: 'web:2' });
  await rig.run('stack start shop');
  return rig;
}

test('the code starts once its dependency works', async () => {
  const rig = await startAfterDeploy('api:2');
  expect(rig.listRunning()).toEqual(['api:2', 'pg:1', 'web:2']);
});

test('the code does not start against a dependency that keeps crashing, even after two minutes', async () => {
  const rig = await startAfterDeploy('bad:2');
  await rig.world.pass(150_000);
  expect(rig.listRunning('web')).toEqual(['web:1']);
});
