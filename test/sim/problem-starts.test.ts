/**
 * A problem's start is never earlier than its cause. Each row has a task that is much older than
 * the fault. `remedies.test.ts` checks the same for every code, with a fault that comes at once.
 */

import { expect, test } from 'vitest';
import { Scene } from './scene.ts';

type Step = (scene: Scene) => unknown;

const nothing: Step = () => {};
const onA2 = '--constraint node.hostname==a2';

/** Creates `web`, which waits for `gate`, and that for a node. */
function waitAtGate(flags: string): Step {
  return async (scene) => {
    await scene.create('gate', '--constraint node.labels.open==yes good');
    await scene.create('web', `--label tscluster.depends-on=gate=service_started ${flags}`);
  };
}
const openGate: Step = (scene) => scene.sh('node update --label-add open=yes a3');

const rows: Record<string, readonly [code: string, service: string, before: Step, cause: Step]> = {
  'the host of a database shuts down': [
    'volume-unavailable',
    'db',
    nothing,
    (scene) => scene.world.run(scene.host('a1').shutDown()),
  ],
  'the host of a database dies': ['volume-unavailable', 'db', nothing, (scene) => scene.host('a1').powerOff()],
  'the node of a volume was down before a task needed it': [
    'volume-unavailable',
    'db',
    async (scene) => {
      await scene.sh('service scale -d db=0');
      await scene.world.pass(20_000);
      scene.host('a1').powerOff();
    },
    (scene) => scene.sh('service scale -d db=1'),
  ],
  'a task has waited for its dependency, and then fits no node': [
    'no-node',
    'web',
    waitAtGate('--constraint node.hostname==none good'),
    openGate,
  ],
  'the only node of a global site dies': [
    'site-down',
    'web',
    (scene) => scene.create('web', `--mode global ${onA2} -p 80:80 good`),
    (scene) => scene.host('a2').powerOff(),
  ],
  'the node of a task that may not move dies': [
    'node-lost',
    'web',
    (scene) => scene.create('web', `--restart-condition none ${onA2} good`),
    (scene) => scene.host('a2').powerOff(),
  ],
};

test.each(Object.entries(rows))('%s', async (_, [code, service, before, cause]) => {
  const scene = await Scene.make();
  await before(scene);
  await scene.world.pass(4 * 60_000);
  const causedAt = scene.readClock();
  await cause(scene);
  const listOwn = () => scene.listProblems().filter(({ subject }) => subject.name === service);
  const starts = new Map<string, number | undefined>();
  const look = (): boolean => {
    for (const problem of listOwn()) starts.set(problem.code, problem.since);
    expect([...starts].filter(([, since = causedAt]) => since < causedAt)).toEqual([]);
    return starts.has(code);
  };
  await scene.waitFor(code, look, 4 * 60_000);
  expect(starts.get(code)).toBeLessThan(causedAt + 60_000);
});
