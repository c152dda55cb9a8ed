/** A change of the placement during an update, which the update's new task already meets. */
import { expect, test } from 'vitest';
import { describeServer, Rig } from './rig.ts';

const constrain = 'service update --constraint-add node.hostname!=elsewhere shop_web';

async function beginUpdate(order: string, image: string): Promise<Rig> {
  const site = { 'x-routes': ['a.test:80,tls=off'], healthcheck: { disable: true } };
  const rig = await Rig.open({ web: describeServer('web:1', site, { order, failure_action: 'rollback' }) });
  await rig.run(`service update --detach --no-resolve-image --image ${image} shop_web`);
  await rig.world.pass(4_000);
  return rig;
}

test.each(['start-first', 'stop-first'])('a %s release that never listens is still rolled back', async (order) => {
  const rig = await beginUpdate(order, 'deaf:2');
  expect(rig.listRunning()).toContain('deaf:2');
  const { code, text } = await rig.run(constrain);
  await rig.world.pass(30_000);
  expect([code, rig.listRunning()], text).toEqual([1, ['web:1']]);
});

test.each(['start-first', 'stop-first'])('a %s release that listens late stays', async (order) => {
  const rig = await beginUpdate(order, 'late:2');
  const { code, text } = await rig.run(constrain);
  await rig.world.pass(30_000);
  expect([code, rig.listRunning()], text).toEqual([0, ['late:2']]);
});
