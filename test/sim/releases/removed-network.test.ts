/** An automatic rollback to a spec whose network was removed during the update. */
import { expect, test } from 'vitest';
import { describeServer, Rig } from './rig.ts';

test.each([
  [true, 'new'],
  [false, 'old'],
])('the old code runs again (old network removed: %s), on the network %s', async (isRemoved, network) => {
  const rig = await Rig.open({ other: describeServer('other:1') });
  rig.exits.late = [20_000, 1];
  for (const name of ['old', 'new']) await rig.run(`network create -d overlay ${name}`);
  const flags = '--network old --update-failure-action rollback --update-monitor 30s';
  await rig.run(`service create --no-resolve-image --name shop_web ${flags} web:1`);
  await rig.update('web', '-d --network-rm old --network-add new --image late:2');
  await rig.world.pass(8_000);
  if (isRemoved) expect((await rig.run('network rm old')).code).toBe(0);
  await rig.world.pass(60_000);
  const running = rig.listSpecs('web').map(({ ContainerSpec, Networks }) => [ContainerSpec.Image, Networks[0].Target]);
  expect(running).toEqual([['web:1', rig.store.view.networkByName(network).id]]);
  for (const view of ['inspect --format {{.TsCluster.RollbackCause}}', 'inspect --pretty', 'explain']) {
    const { text } = await rig.run(`service ${view} shop_web`);
    expect(text.includes('keeps its present networks, because network old was removed'), text).toBe(isRemoved);
  }
});
