/**
 * tscluster against Docker Swarm, on three test hosts of this machine, one after the other in one
 * run, with the same program through the same API. Prints a table and a JSON line per result;
 * exits 1 when a test could not be run. Leaves nothing behind.
 */
import { loadavg } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { execute } from '../../test/e2e/hosts.ts';
import { useNewestDocker } from './newest-docker.ts';
import { packagedCommand } from './packaged.ts';
import { compare, figure, jsonLine, say, table } from './report.ts';
import { clearHosts, type Orchestrator, type Setting, Subject, swarmObstacle } from './subject.ts';
import { groups, type Test, tests } from './tests.ts';

const usage = 'npm run bench -- [GROUP…] [--only tscluster|swarm] [--encrypted] [--rounds N] [--tests TEST,…]';

interface Options {
  readonly only: string | undefined;
  readonly isEncrypted: boolean;
  readonly rounds: number;
  readonly tests: readonly (readonly [string, Test])[];
}

interface Measured {
  name: string;
  readonly setting: Setting;
  /** Case → one figure per round. */
  readonly figures: Map<string, number[]>;
  readonly failures: string[];
}

function options(): Options {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      only: { type: 'string' },
      encrypted: { type: 'boolean', default: false },
      rounds: { type: 'string' },
      tests: { type: 'string' },
    },
  });
  const rounds = Number(values.rounds ?? '3');
  if (!Number.isInteger(rounds) || rounds < 1 || rounds > 20)
    throw new Error(`--rounds wants 1 to 20, not "${values.rounds}"`);
  if (values.only !== undefined && values.only !== 'tscluster' && values.only !== 'swarm')
    throw new Error(`--only wants tscluster or swarm, not "${values.only}"`);
  const unknown = positionals.find((name) => !Object.hasOwn(groups, name));
  if (unknown !== undefined) throw new Error(`"${unknown}" is no group: use ${Object.keys(groups).join(', ')}`);
  const words = [...positionals.flatMap((name) => groups[name] ?? []), ...(values.tests?.split(',') ?? [])];
  const chosen = Object.entries(tests).filter(
    ([name]) => words.length === 0 || words.includes(name) || words.includes(name.split(' ')[0] ?? ''),
  );
  if (chosen.length === 0) throw new Error(`--tests wants some of: ${Object.keys(tests).join(', ')}`);
  return { only: values.only, isEncrypted: values.encrypted, rounds, tests: chosen };
}

/**
 * Both sides begin on a disk at rest. Without a journal ext4 does not use a number again that a
 * deleted file had in the last minute (five more while that is not written), and steps over each of
 * them whenever a file is made: the second side would pay for what the first one removed, a tenth
 * of its time when containers are created.
 */
async function waitForDiskAtRest(): Promise<void> {
  await execute('sync', []);
  await pause(65_000);
}

function record({ name, figures }: Measured, measured: Readonly<Record<string, number>>): void {
  for (const [what, value] of Object.entries(measured)) {
    figures.set(what, [...(figures.get(what) ?? []), value]);
    say(`${name}, ${what}: ${figure(value)}`);
  }
}

/**
 * One round of one side, from bare hosts to none. A side that does not come up is a failure of that
 * side.
 */
async function round(orchestrator: Orchestrator, wanted: Options['tests'], into: Measured): Promise<void> {
  if (wanted.some(([name]) => /^(create|crun|update)/.test(name))) await waitForDiskAtRest();
  await attempt(into, 'the round', async () => {
    for (let left = wanted; left.length > 0;) {
      const subject = await Subject.up(orchestrator, into.setting);
      into.name = subject.name;
      try {
        left = await measure(subject, left, into);
      } finally {
        await clearHosts();
      }
    }
  });
}

/** Stops at a failure, from which the cluster may not recover. Returns the tests that are left. */
async function measure(subject: Subject, wanted: Options['tests'], into: Measured): Promise<Options['tests']> {
  await subject.settled();
  const load = loadavg().map((value) => value.toFixed(1));
  say(`${subject.name} is up; load of this machine ${load.join(' ')}`);
  for (const [at, [name, test]] of wanted.entries()) {
    const passed = await attempt(into, name, async () => record(into, await test(await subject.settled())));
    if (!passed) return wanted.slice(at + 1);
  }
  return [];
}

async function attempt(side: Measured, what: string, work: () => Promise<void>): Promise<boolean> {
  try {
    await work();
    return true;
  } catch (error) {
    side.failures.push(`${side.name}, ${what}: ${(error as Error).message}`);
    say(`FAILED ${side.failures.at(-1)}`);
    return false;
  }
}

async function main(): Promise<number> {
  const chosen = options();
  if (process.getuid?.() !== 0) throw new Error('root is needed (network namespaces, containers)');
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.once(signal, () => {
      say(`${signal}: taking everything down`);
      void clearHosts().then(() => process.exit(130));
    });
  }
  const command = await packagedCommand();
  const setting = { command, isEncrypted: chosen.isEncrypted };
  const ours: Measured = { name: 'tscluster', setting, figures: new Map(), failures: [] };
  const peer: Measured = { name: 'Docker Swarm', setting: { command }, figures: new Map(), failures: [] };
  const noNewest = chosen.only === 'tscluster' ? undefined : useNewestDocker();
  if (noNewest !== undefined) say(`THE PEER IS THIS MACHINE'S DOCKER, NOT THE NEWEST: ${noNewest}`);
  const obstacle = chosen.only === 'tscluster' ? 'not asked for' : swarmObstacle();
  if (obstacle !== undefined) say(`DOCKER SWARM IS NOT MEASURED: ${obstacle}`);
  for (let at = 0; at < chosen.rounds; at++) {
    if (obstacle === undefined) await round('swarm', chosen.tests, peer);
    if (chosen.only !== 'swarm') await round('tscluster', chosen.tests, ours);
  }
  const rows = compare(ours.figures, peer.figures);
  process.stdout.write(`\n${table(rows, { ours: ours.name, peer: peer.name })}\n\n`);
  for (const row of rows) process.stdout.write(`${jsonLine(row, peer.name, 'orchestrator')}\n`);
  const failures = [...ours.failures, ...peer.failures];
  for (const failure of failures) say(`FAILED ${failure}`);
  return failures.length > 0 ? 1 : 0;
}

try {
  process.exitCode = await main();
} catch (error) {
  say(`${(error as Error).message}\nusage: ${usage}`);
  process.exitCode = 1;
}
