import { type Command, Option } from 'commander';
import { type ApiStats, type Client, DaemonError } from '../../client/index.ts';
import { sleep } from '../../lib/clock.ts';
import { binarySize, optionalPercent, percent } from '../../presentation/figures.ts';
import type { Context } from '../context.ts';
import { describeError } from '../describe-error.ts';
import { formatHelp } from '../options.ts';
import { refresher } from '../output/refresh.ts';
import { type Column, printList } from '../output/table.ts';
import { humanSize, naturally, shortId } from '../output/text.ts';
import { showSums } from './stats-sums.ts';

interface Options {
  readonly all?: true;
  readonly service?: true;
  readonly node?: true;
  readonly format?: string;
  /** False after `--no-stream`. */
  readonly stream: boolean;
  readonly trunc: boolean;
}

const roundMs = 1_000;

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] [CONTAINER...|SERVICE...|NODE...]')
    .argument('[containers...]')
    .option('-a, --all', 'Show all containers (default shows just running)')
    .option('--format <format>', formatHelp)
    .option('--no-stream', 'Disable streaming stats and only pull the first result')
    .option('--no-trunc', 'Do not truncate output')
    .option('--service', 'Show the total usage of each service')
    .addOption(new Option('--node', 'Show the usage of each host').conflicts('service'))
    .action((names: string[], options: Options) => showStats(ctx, names, options));
}

async function showStats(ctx: Context, names: readonly string[], options: Options): Promise<void> {
  if (options.service ?? options.node)
    return showSums(ctx, names, { ...options, kind: options.node ? 'nodes' : 'services' });
  const client = await ctx.client();
  const takeRound = async (before: ReadonlyMap<string, ApiStats>) => {
    const { samples, errors } = await sample(client, names, options.all === true);
    return { found: pairSamples(samples, before), errors };
  };
  const refresh = refresher(ctx, options.stream);
  let round = await takeRound(new Map());
  do {
    await sleep(ctx.clock, roundMs);
    round = await takeRound(round.found);
    const { found, errors } = round;
    refresh((to) => {
      const rows = sorted([...found.values()]);
      printList(to, [...columnsOf(options.trunc), ...limitColumns(rows)], rows, {
        format: options.format,
        spare: ['PIDS', 'BLOCK I/O', 'NET I/O', 'MEM %'],
      });
      for (const error of errors) to.stderr.write(`${error}\n`);
    });
  } while (options.stream && (names.length === 0 || round.found.size > 0));
  if (round.errors.size > 0) ctx.fail(1);
}

interface Samples {
  readonly samples: readonly ApiStats[];
  readonly errors: ReadonlySet<string>;
}

/**
 * Fetches one sample of the named containers, or of all without `names`. The command asks in
 * rounds, because a stream per container needs more connections than a client has.
 */
async function sample(client: Client, names: readonly string[], all: boolean): Promise<Samples> {
  if (names.length > 0) return sampleEach(client, names);
  const { Stats, Errors } = await client.containers.allStats(all);
  return { samples: Stats, errors: new Set(Errors.map((text) => describeError(new DaemonError(503, text)))) };
}

async function sampleEach(client: Client, names: readonly string[]): Promise<Samples> {
  const errors = new Set<string>();
  const asked = names.map((name) =>
    client.containers.stats(name).catch((error: unknown) => void errors.add(describeError(error))),
  );
  return { samples: (await Promise.all(asked)).filter((stats) => stats !== undefined), errors };
}

/** Gives each sample the CPU figures of the round before, and returns them by container. */
function pairSamples(
  samples: readonly ApiStats[],
  before: ReadonlyMap<string, ApiStats>,
): ReadonlyMap<string, ApiStats> {
  const pair = (stats: ApiStats): ApiStats => {
    const last = before.get(stats.id) ?? { ...stats, precpu_stats: stats.cpu_stats };
    const isNewer = stats.cpu_stats.system_cpu_usage !== last.cpu_stats.system_cpu_usage;
    return isNewer ? { ...stats, precpu_stats: last.cpu_stats } : last;
  };
  return new Map(samples.map((stats) => [stats.id, pair(stats)]));
}

function sorted(all: readonly ApiStats[]): readonly ApiStats[] {
  return [...all].sort((a, b) => naturally(a.name, b.name));
}

function columnsOf(trunc: boolean): readonly Column<ApiStats>[] {
  const column = (field: string, header: string, value: (one: ApiStats) => string) => ({
    field,
    header,
    value,
    shown: true,
  });
  return [
    column('ID', 'CONTAINER ID', ({ id }) => (trunc ? shortId(id) : id)),
    column('Name', 'NAME', ({ name }) => name.replace(/^\//, '')),
    column('CPUPerc', 'CPU %', (stats) => percent(cpuShare(stats))),
    column(
      'MemUsage',
      'MEM USAGE / LIMIT',
      (one) => `${binarySize(memoryOf(one))} / ${binarySize(one.memory_stats.limit ?? 0)}`,
    ),
    column('MemPerc', 'MEM %', (one) => percent(memoryOf(one) / (one.memory_stats.limit || 1))),
    column('NetIO', 'NET I/O', ({ networks = {} }) => {
      const sum = (key: 'rx_bytes' | 'tx_bytes') => Object.values(networks).reduce((all, one) => all + one[key], 0);
      return `${humanSize(sum('rx_bytes'))} / ${humanSize(sum('tx_bytes'))}`;
    }),
    column('BlockIO', 'BLOCK I/O', ({ blkio_stats: { io_service_bytes_recursive: parts = [] } }) => {
      const of = (wanted: string) => parts.find(({ op }) => op === wanted)?.value ?? 0;
      return `${humanSize(of('read'))} / ${humanSize(of('write'))}`;
    }),
    column('PIDs', 'PIDS', ({ pids_stats }) => String(pids_stats.current ?? 0)),
  ];
}

/**
 * Defines the columns for CPU limits. They come last and only when a container has a limit, so that
 * Docker's columns keep their places.
 */
function limitColumns(rows: readonly ApiStats[]): readonly Column<ApiStats>[] {
  const shown = rows.some((one) => one.cpu_limit !== undefined);
  return [
    { field: 'CPULimit', header: 'CPU LIMIT', shown, value: (one) => optionalPercent(one.cpu_limit) },
    { field: 'Throttled', header: 'THROTTLED', shown, value: (one) => optionalPercent(throttledShare(one)) },
  ];
}

function throttledShare({ cpu_stats, precpu_stats }: ApiStats): number | undefined {
  const [now, before] = [cpu_stats.throttling_data, precpu_stats.throttling_data];
  return (
    now && before && (now.throttled_periods - before.throttled_periods) / Math.max(1, now.periods - before.periods)
  );
}

/** Computes the CPU usage in cores. */
function cpuShare({ cpu_stats: now, precpu_stats: before }: ApiStats): number {
  const used = now.cpu_usage.total_usage - before.cpu_usage.total_usage;
  const possible = (now.system_cpu_usage ?? 0) - (before.system_cpu_usage ?? 0);
  return used > 0 && possible > 0 ? (used / possible) * (now.online_cpus ?? 1) : 0;
}

/** Returns the memory usage in bytes, without the inactive page cache. */
function memoryOf({ memory_stats: { usage = 0, stats = {} } }: ApiStats): number {
  return Math.max(0, usage - (stats.inactive_file ?? 0));
}
