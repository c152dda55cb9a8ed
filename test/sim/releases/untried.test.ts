/** A stopped stack gets code, and its start is the first try of that code. */
import { expect, test, vi } from 'vitest';
import { Judge } from './judge.ts';
import { describeShop, Rig } from './rig.ts';

/** Stops the stack, deploys `web:2` with this image for the API, and starts the stack. */
async function startAfterDeploy(api: string) {
  const rig = await Rig.open(describeShop());
  const judge = new Judge(rig);
  rig.observer = judge;
  await rig.run('stack stop shop');
  judge.noteRequest('api', api, ['db', 'migrate']);
  judge.noteRequest('web', 'web:2', ['api']);
  await rig.deploy({ api, web: 'web:2' });
  judge.noteStopped();
  await rig.run('stack start shop');
  judge.noteStopped();
  return { rig, judge };
}

test('the code starts once its dependency works', async () => {
  const { rig } = await startAfterDeploy('api:2');
  expect(rig.listRunning()).toEqual(['api:2', 'pg:1', 'web:2']);
});

test('the code does not start against a dependency that keeps crashing, even after two minutes', async () => {
  const { rig } = await startAfterDeploy('bad:2');
  rig.observer = undefined;
  await rig.world.pass(150_000);
  expect(rig.listRunning('web')).toEqual([]);
});

test("the walk's judge objects if that code starts all the same", async () => {
  const { rig, judge } = await startAfterDeploy('bad:2');
  const fail = vi.spyOn(rig.world, 'fail').mockReturnValue(undefined);
  judge.noteStart('web', 'web:2');
  expect(fail.mock.calls).toEqual([['unasked code: web starts web:2 without api=bad:2']]);
});
