/** An update whose managers are away for longer than its progress deadline. */
import { expect, test } from 'vitest';
import { sleep } from '../../../src/lib/clock.ts';
import { describeServer, Rig } from './rig.ts';

/**
 * Updates a database whose new container is healthy after `startMs`, and takes the manager away
 * before that. Returns the state of the update a minute after the outage, and what has started.
 */
async function updateDuringOutage(action: string, deadlineS: number, outageS: number, startMs = 10_000) {
  const rig = await Rig.open({ other: describeServer('other:1') });
  const { world } = rig;
  const flags = `--mount type=volume,source=data,target=/data --update-failure-action ${action} --update-progress-deadline ${deadlineS}s`;
  await rig.run(`service create --no-resolve-image --name shop_db ${flags} pg:1`);
  for (const { executor } of world.agents) {
    const create = executor.controller.bind(executor);
    executor.controller = (task, dependencies) => {
      const controller = create(task, dependencies);
      return { ...controller, start: (...all) => controller.start(...all).then(() => sleep(world.clock, startMs)) };
    };
  }
  const starts: string[] = [];
  rig.observer = { noteStart: (key, image) => void (key === 'db' && starts.push(image)), noteCompletion: () => {} };
  await rig.update('db', '-d --image pg:2');
  await world.until(() => (starts.length > 0 ? undefined : 'pg:2 has not started'), 30_000);
  await world.pass(2_000);
  world.managers[0].crash();
  await world.pass(outageS * 1000);
  world.run(world.managers[0].start());
  await world.pass(60_000);
  return { state: rig.getService('db').updateStatus.state, starts };
}

test.each([
  ['rollback', 600, 660],
  ['pause', 600, 660],
  ['rollback', 60, 90],
])('a good update completes (failure action %s, deadline %i s, outage %i s)', async (action, deadlineS, outageS) => {
  expect(await updateDuringOutage(action, deadlineS, outageS)).toEqual({ state: 'completed', starts: ['pg:2'] });
});

test('an update whose task is still not healthy fails once the nodes have reported', async () => {
  expect(await updateDuringOutage('pause', 60, 90, 3_600_000)).toEqual({ state: 'paused', starts: ['pg:2'] });
});
