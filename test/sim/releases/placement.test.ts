/** A change of the placement during an update, which the update's new task already meets. */
import { describe, expect, test } from 'vitest';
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

describe.each([
  ['at once', []],
  ['after a failover delay', ['--label-add tscluster.failover-delay=3s']],
])('if the node of the new task dies, and the task is replaced %s', (_, flags) => {
  async function loseNode(order: string, image: string): Promise<Rig> {
    const rig = await beginUpdate(order, image);
    await rig.run([constrain, '--detach --update-progress-deadline 45s', ...flags].join(' '));
    const hasImage = ({ programs }) =>
      [...programs.starts.values()].some(({ task }) => task.spec.ContainerSpec.Image === image);
    rig.world.agents.find(hasImage).powerOff();
    await rig.world.pass(70_000);
    return rig;
  }

  test.each(['start-first', 'stop-first'])('a %s release that never listens is rolled back', async (order) => {
    const rig = await loseNode(order, 'deaf:2');
    expect([rig.getService('web').updateStatus.state, rig.listRunning()]).toEqual(['rollback_completed', ['web:1']]);
  });

  test.each(['start-first', 'stop-first'])('a %s release that listens late completes elsewhere', async (order) => {
    const rig = await loseNode(order, 'slow:2');
    expect([rig.getService('web').updateStatus.state, rig.listRunning()]).toEqual(['completed', ['slow:2']]);
  });
});
