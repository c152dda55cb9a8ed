/** The operator of `index.ts` on a small cluster without faults or other users, which costs a fraction of a whole seed. */
import { World, type WorldOptions } from '../../world.ts';
import { DataOperator } from './index.ts';

const commandsPerSeed = 25;
const limitMs = 3_600_000;

export function makeSmallWorld(seed: number, options: WorldOptions = {}): World {
  return new World(seed, { ...options, isDataOnly: true, hasAgentOnManager: true, size: { managers: 1, agents: 2 } });
}

/** Starts the hosts, and lets time pass until `work` is done. */
export async function runAlone(world: World, work: () => Promise<void>): Promise<void> {
  for (const host of world.agents.toReversed()) host.start();
  await world.until(() => (world.calm ? undefined : 'the nodes have not joined'), 30_000);
  let isDone = false;
  world.run(work().then(() => void (isDone = true)));
  await world.until(() => (isDone ? undefined : 'the operator is not done'), limitMs);
}

export function playAlone(world: World, seed: number): Promise<void> {
  const operator = new DataOperator(world, seed);
  return runAlone(world, async () => {
    await operator.create();
    for (let count = 0; count < commandsPerSeed; count++) await operator.act();
    await operator.finish();
  });
}
