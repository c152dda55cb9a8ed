/** A history of one service that depends on no seed, with the judge of the seeds. */
import { sleep } from '../../../../src/lib/clock.ts';
import { seededRandom } from '../../../../src/lib/random.ts';
import type { World } from '../../world.ts';
import { Terminal } from '../terminal.ts';
import { makeSmallWorld, runAlone } from './alone.ts';
import { type DrawnMount, type Release, siteFolder } from './applications.ts';
import { DataCommands, type Edit, type Manner, serviceNames } from './commands.ts';

export type Step = (commands: DataCommands, world: World) => unknown;

export interface Script {
  /** The first deploy, as far as it is no site without mounts that writes from its start. */
  readonly first: Edit;
  /** The operator rests after each. */
  readonly steps: readonly Step[];
}

const restMs = 10_000;
const plainSite: Release = {
  name: serviceNames[0],
  image: 'site:plain-1',
  mounts: [],
  writes: 'at the start',
  hasRoute: false,
  onFailure: 'pause',
};

export function volume(source: string, target = siteFolder): DrawnMount {
  return { type: 'volume', source, target };
}

export function bind(source: string, target = siteFolder): DrawnMount {
  return { type: 'bind', source, target };
}

export function change(edit: Edit, manner?: Manner): Step {
  return (commands) => commands.change(edit, manner);
}

/** Calls `begin` before the first task starts. The tasks run on a worker, which a step can cut off. */
export async function playScript({ first, steps }: Script, begin: Step = () => {}): Promise<World> {
  const world = makeSmallWorld(1);
  const commands = new DataCommands(new Terminal(world, seededRandom(1)), plainSite);
  await runAlone(world, async () => {
    await world.commandLine.run('node update --availability pause m1');
    const { outcome, said } = await commands.change(first);
    if (outcome !== 'done') world.fail(`the first deploy fails: ${said}`);
    for (const step of [begin, ...steps]) {
      await step(commands, world);
      await sleep(world.clock, restMs);
    }
  });
  return world;
}
