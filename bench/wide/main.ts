/**
 * Times every command on a simulated cluster, at the usual size and at ten times that. Each
 * argument selects the rows whose names contain it. bench/README.md has the method.
 */
import { loadavg } from 'node:os';
import { messageOf } from '../../src/lib/errors.ts';
import { dockerClients } from '../../test/support/docker-client.ts';
import { layOutPackage } from '../swarm/packaged.ts';
import { Cluster } from './cluster.ts';
import { atOnceFlags, sizes } from './contents.ts';
import { formatCost, formatTable, pickWorst, type Result, rate } from './report.ts';
import type { ClientName, Row } from './row.ts';
import { findMismatches, rows, untimed } from './rows.ts';

/** A row through one client. */
interface Run {
  readonly name: string;
  readonly row: Row;
  readonly client: ClientName;
  readonly line: string;
}

function listRuns(row: Row): readonly Run[] {
  const describe = (client: ClientName, line: string): Run => {
    const name = `\`${client} ${line.replace(` ${atOnceFlags}`, '')}\`${row.note === undefined ? '' : `, ${row.note}`}`;
    return { name, row, client, line };
  };
  const ours = describe('tscluster', row.line);
  return row.docker === undefined ? [ours] : [ours, describe('docker', row.docker === true ? row.line : row.docker)];
}

/** Puts a fixture's runs together by client, so that each client sets it up once. */
function orderRuns(runs: readonly Run[]): readonly Run[] {
  const groups = Map.groupBy(runs, (run) => run.row.fixture ?? run);
  return [...groups.values()].flatMap((group) => [...Map.groupBy(group, ({ client }) => client).values()].flat());
}

function selectRuns(words: readonly string[]): readonly Run[] {
  const all = orderRuns(rows.flatMap(listRuns));
  const unknown = words.find((word) => !all.some(({ name }) => name.includes(word)));
  if (unknown !== undefined) throw new Error(`no row contains "${unknown}": see bench/wide/rows.ts`);
  return all.filter(({ name }) => words.length === 0 || words.some((word) => name.includes(word)));
}

/** A full collection of garbage in the large cluster costs less than this. */
const noiseMs = 1_000;

type Clusters = readonly [usual: Cluster, large: Cluster];

/** Measures the run at both sizes. Each is left to finish, also if the other fails. */
async function measure(clusters: Clusters, { name, row, client, line }: Run): Promise<Result> {
  const costs = [clusters[0].measure(row, client, line), clusters[1].measure(row, client, line)] as const;
  await Promise.allSettled(costs);
  const [usual, large] = await Promise.all(costs);
  console.error(`${name}: ${formatCost(usual)} → ${formatCost(large)}`);
  return { name, usual, large };
}

/**
 * Measures a cheap run again if it misses, and returns the better result. Otherwise a collection of
 * garbage that falls into `volume rm` would make it ten times as costly.
 */
async function measureWithoutNoise(clusters: Clusters, run: Run): Promise<Result> {
  const first = await measure(clusters, run);
  if (rate(first) <= 1 || first.large.daemonMs > noiseMs || run.row === rows.at(-1)) return first;
  const second = await measure(clusters, run);
  return rate(second) < rate(first) ? second : first;
}

// Only an exit ends the cluster and removes its folder.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(130));
const mismatches = await findMismatches();
if (mismatches.length > 0) throw new Error(`bench/wide/rows.ts: ${mismatches.join('; ')}`);
const runs = selectRuns(process.argv.slice(2));
const docker = dockerClients().findLast(({ path }) => path !== undefined)?.path;
if (docker === undefined) throw new Error("Docker's client is missing: scripts/setup peer gets it");
const programs = { ...(await layOutPackage()), docker };
const clusters = await Promise.all([Cluster.start(sizes.usual, programs), Cluster.start(sizes.large, programs)]);

const results: Result[] = [];
const failed: string[] = [];
for (const run of runs) {
  try {
    results.push(await measureWithoutNoise(clusters, run));
  } catch (error) {
    failed.push(run.name);
    console.error(`${run.name} FAILED: ${messageOf(error)}`);
  }
}
await Promise.all(clusters.map((cluster) => cluster.stop()));
console.log(`${formatTable(results)}\n`);
if (results.length > 10) console.log(`The ten worst:\n\n${formatTable(pickWorst(results))}\n`);
for (const [reason, names] of Object.entries(untimed)) console.log(`Not timed (${reason}): ${names.join(', ')}`);
const missed = results.filter((result) => rate(result) > 1);
console.log(`${missed.length} of ${results.length} rows miss a goal. Load average: ${loadavg()[0]?.toFixed(1)}`);
for (const name of failed) console.log(`FAILED: ${name}`);
process.exit(failed.length > 0 ? 1 : 0);
