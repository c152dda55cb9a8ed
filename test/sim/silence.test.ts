/** The invariants of `silence.ts` hold, and object to a product that is broken in one place. */
import { afterEach, expect, test, vi } from 'vitest';
import * as decide from '../../src/manager/notifier/decide.ts';
import * as outage from '../../src/problems/outage.ts';
import { Scene } from './scene.ts';
import { optionsOf } from './seeds.ts';
import { downLimitMs } from './silence.ts';
import { invariants } from './violations.ts';
import { World } from './world.ts';

afterEach(() => void vi.restoreAllMocks());

const { decideNotification } = decide;

/** The notifier remembers each of its messages with this change. */
function misremember(change: object): void {
  vi.spyOn(decide, 'decideNotification').mockImplementation((look) => {
    const notices = Object.entries(look.notices).map(([key, notice]) => [key, { ...notice, ...change }]);
    return decideNotification({ ...look, notices: Object.fromEntries(notices) });
  });
}

async function stayDown(scene: Scene, subject: string): Promise<void> {
  await scene.waitFor(`${subject} stays down`, () => scene.world.silence.checked.has(subject), 2 * downLimitMs);
}

const cases = [
  {
    name: 'a site whose command ends with 0 is told',
    mutate: () => vi.spyOn(outage, 'outageOf').mockReturnValue(undefined),
    async scenario(scene: Scene) {
      await scene.create('web', '--route a.test:80,tls=internal --restart-condition on-failure once');
      await stayDown(scene, 'service web');
    },
    messages: [/1 new problem\ncritical: service web is down: its command ends with 0/],
    complaint: `${invariants.silences}: service web`,
  },
  {
    name: 'a warning that becomes critical is told again',
    mutate: () => misremember({ isCritical: true, parts: ['1', '2'] }),
    async scenario(scene: Scene) {
      await scene.sh('node update --label-add web=1 a2');
      await scene.create('web', '--replicas 2 --replicas-max-per-node 1 --constraint node.labels.web==1 good');
      await scene.waitFor('a warning', () => scene.messages.length > 0);
      await scene.sh('node update --label-rm web a2');
      await stayDown(scene, 'service web');
    },
    messages: [
      /1 new problem\nwarning: web\.\d is pending/,
      /1 problem worse\ncritical: web\.\d \(and 1 more\) is pending/,
    ],
    complaint: `${invariants.silences}: service web`,
  },
  {
    name: 'a host that flaps and then stays down gives three messages, of which the last says so',
    mutate: () => misremember({ isFlapping: false }),
    async scenario(scene: Scene) {
      for (let round = 0; round < 3; round++) {
        await scene.powerOff('a2');
        await scene.world.pass(70_000);
        scene.host('a2').start();
        await scene.world.pass(80_000);
      }
      await scene.powerOff('a2');
      await stayDown(scene, 'node a2');
    },
    messages: [/node a2 is down/, /resolved: node a2/, /node a2 is down/],
    complaint: invariants.floods,
  },
];

async function played(scenario: (scene: Scene) => Promise<void>): Promise<readonly string[]> {
  const scene = await Scene.make();
  await scene.setUpReceiver();
  await scenario(scene);
  return scene.messages;
}

test.each(cases)('$name', async ({ scenario, messages }) => {
  expect(await played(scenario)).toEqual(messages.map((text) => expect.stringMatching(text)));
});

test.each(cases)('the simulator objects unless $name', async ({ mutate, scenario, complaint }) => {
  mutate();
  await expect(played(scenario)).rejects.toThrow(complaint);
});

test('what the faults leave down is told to an operator who stays away', async () => {
  const checked: string[] = [];
  // About half of the seeds leave something down. Which ones depends on the product's timing.
  for (const seed of [191, 115, 121, 91, 96, 100, 106, 116, 196, 41, 45, 46]) {
    const world = new World(seed, { ...optionsOf(seed), staysAway: true });
    await world.simulate();
    checked.push(...world.silence.checked);
    if (checked.length > 0) break;
  }
  expect(checked).not.toEqual([]);
});
