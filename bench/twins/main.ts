/**
 * `npm run twins [-- PATTERN] [--at-once N]` plays the same scenarios on Docker Swarm and on tscluster, through
 * Docker's client. It exits with 1 if a fact differs without a reason in `expected.ts`.
 */
import { parseArgs } from 'node:util';
import { messageOf } from '../../src/lib/errors.ts';
import { missingForContainers } from '../../test/support/ability.ts';
import { useNewestDocker } from '../swarm/newest-docker.ts';
import { swarmObstacle } from '../swarm/subject.ts';
import { removeSides, type Side, startSide } from './clusters.ts';
import { compareFacts } from './compare.ts';
import { expected } from './expected.ts';
import { tally } from './journal.ts';
import { health } from './scenarios/health.ts';
import { jobs } from './scenarios/jobs.ts';
import { nodes } from './scenarios/nodes.ts';
import { placement } from './scenarios/placement.ts';
import { restarts } from './scenarios/restarts.ts';
import { stops } from './scenarios/stops.ts';
import { surroundings } from './scenarios/surroundings.ts';
import { updates } from './scenarios/updates.ts';
import { type Facts, type Scenario, type Scenarios, Twin } from './twin.ts';

function fail(text: string): never {
  console.error(`twins: ${text}`);
  process.exit(2);
}

function readArguments(): { readonly pattern: RegExp; readonly atOnce: number } {
  try {
    const options = { 'at-once': { type: 'string', default: '10' } } as const;
    const { values, positionals } = parseArgs({ options, allowPositionals: true });
    if (!/^[1-9]\d?$/.test(values['at-once'])) throw new Error('--at-once takes a number from 1 to 99');
    return { pattern: new RegExp(positionals.join('|')), atOnce: Number(values['at-once']) };
  } catch (error) {
    return fail(messageOf(error));
  }
}

async function play(side: Side, name: string, scenario: Scenario): Promise<Facts> {
  const twin = new Twin(side, name);
  const facts = await scenario(twin).catch((error: unknown) => ({ error: messageOf(error) }));
  for (const line of new Set(twin.undo.toReversed())) await twin.run(line);
  return { ...facts, missed: twin.missed.join(', ') };
}

/** Takes scenarios from the queue until it is empty, and gives their verdicts. */
async function playQueue(sides: readonly Side[], queue: [string, Scenario][]): Promise<readonly string[]> {
  const verdicts: string[] = [];
  for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
    const [name, scenario] = next;
    const [swarm = {}, ours = {}] = await Promise.all(sides.map((side) => play(side, name, scenario)));
    const { verdict, lines } = compareFacts(swarm, ours, expected[name]);
    const reason = verdict === 'explained' ? `: ${expected[name]?.reason}` : '';
    console.log([`${verdict} ${name}${reason}`, ...lines].join('\n  '));
    verdicts.push(verdict);
  }
  return verdicts;
}

const { pattern, atOnce } = readArguments();
const choose = (all: Scenarios) => Object.entries(all).filter(([name]) => pattern.test(name));
const together = choose({ ...restarts, ...updates, ...placement, ...stops, ...health, ...jobs, ...surroundings });
const alone = choose(nodes);
if (together.length + alone.length === 0) fail(`no name in bench/twins/scenarios matches ${pattern}`);
const lacking = missingForContainers();
if (lacking !== undefined) fail(`this needs ${lacking}`);
const obstacle = useNewestDocker() ?? swarmObstacle();
if (obstacle !== undefined) fail(`Docker could not be had: ${obstacle}`);

process.once('SIGINT', () => void removeSides().then(() => process.exit(130)));
try {
  const sides = [await startSide('swarm'), await startSide('tscluster')];
  const verdicts = (await Promise.all(Array.from({ length: atOnce }, () => playQueue(sides, together)))).flat();
  verdicts.push(...(await playQueue(sides, alone)));
  console.log(`${verdicts.length} scenarios: ${tally(verdicts)}`);
  if (verdicts.includes('UNEXPLAINED')) process.exitCode = 1;
} finally {
  await removeSides();
}
