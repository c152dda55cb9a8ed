/**
 * Times every command on a simulated cluster, at the usual size and at ten times that. Each
 * argument selects the rows whose names contain it. bench/README.md has the method.
 */
import { loadavg } from 'node:os';
import { messageOf } from '../../src/lib/errors.ts';
import { dockerClients } from '../../test/support/docker-client.ts';
import { layOutPackage } from '../swarm/packaged.ts';
import { Cluster, type Cost, type Programs } from './cluster.ts';
import { atOnceFlags, type Size, sizes } from './contents.ts';
import { formatCost, formatTable, pickWorst, type Result, rate } from './report.ts';
import { type ClientName, findMismatches, type Row, rows, untimed } from './rows.ts';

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

function selectRuns(words: readonly string[]): readonly Run[] {
  const all = rows.flatMap(listRuns);
  const unknown = words.find((word) => !all.some(({ name }) => name.includes(word)));
  if (unknown !== undefined) throw new Error(`no row contains "${unknown}": see bench/wide/rows.ts`);
  return all.filter(({ name }) => words.length === 0 || words.some((word) => name.includes(word)));
}

/** Returns the cost of each run that has worked, and reports the others. */
async function measureAll(runs: readonly Run[], size: Size, programs: Programs): Promise<ReadonlyMap<Run, Cost>> {
  const cluster = await Cluster.start(size, programs);
  const costs = new Map<Run, Cost>();
  for (const run of runs) {
    try {
      const cost = await cluster.measure(run.row, run.client, run.line);
      costs.set(run, cost);
      console.error(`${size.times}× ${run.name}: ${formatCost(cost)}`);
    } catch (error) {
      console.error(`${size.times}× ${run.name} FAILED: ${messageOf(error)}`);
    }
  }
  await cluster.stop();
  return costs;
}

// Only an exit ends the cluster and removes its folder.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(130));
const mismatches = await findMismatches();
if (mismatches.length > 0) throw new Error(`bench/wide/rows.ts: ${mismatches.join('; ')}`);
const runs = selectRuns(process.argv.slice(2));
const docker = dockerClients().findLast(({ path }) => path !== undefined)?.path;
if (docker === undefined) throw new Error("Docker's client is missing: scripts/setup peer gets it");
const programs = { ...(await layOutPackage()), docker };
const [usualCosts, largeCosts] = await Promise.all([
  measureAll(runs, sizes.usual, programs),
  measureAll(runs, sizes.large, programs),
]);

const results: Result[] = [];
const failed: string[] = [];
for (const run of runs) {
  const [usual, large] = [usualCosts.get(run), largeCosts.get(run)];
  if (usual === undefined || large === undefined) failed.push(run.name);
  else results.push({ name: run.name, usual, large });
}
console.log(`${formatTable(results)}\n`);
if (results.length > 10) console.log(`The ten worst:\n\n${formatTable(pickWorst(results))}\n`);
for (const [reason, names] of Object.entries(untimed)) console.log(`Not timed (${reason}): ${names.join(', ')}`);
const missed = results.filter((result) => rate(result) > 1);
console.log(`${missed.length} of ${results.length} rows miss a goal. Load average: ${loadavg()[0]?.toFixed(1)}`);
for (const name of failed) console.log(`FAILED: ${name}`);
process.exit(failed.length > 0 ? 1 : 0);
