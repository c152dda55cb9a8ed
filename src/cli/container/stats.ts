import { type Command, Option } from 'commander';
import type { ApiStats, Client } from '../../client/index.ts';
import type { Context } from '../context.ts';
import { forEach } from '../each.ts';
import { formatHelp } from '../options.ts';
import { Display } from '../output/display.ts';
import { type Column, printList, renderTable } from '../output/table.ts';
import { humanSize, naturally, shortId } from '../output/text.ts';
import { binarySize, percent } from '../output/usage.ts';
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

/** The list of containers is read once, so new ones do not appear. */
export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] [CONTAINER...|SERVICE...|NODE...]')
    .argument('[containers...]')
    .option('-a, --all', 'Show all containers (default shows just running)')
    .option('--format <format>', formatHelp)
    .option('--no-stream', 'Disable streaming stats and only pull the first result')
    .option('--no-trunc', 'Do not truncate output')
    .option('--service', 'Show services instead: the sums of their tasks')
    .addOption(new Option('--node', 'Show nodes instead: their whole hosts').conflicts('service'))
    .action((names: string[], options: Options) => showStats(ctx, names, options));
}

async function showStats(ctx: Context, names: readonly string[], options: Options): Promise<void> {
  if (options.service ?? options.node)
    return showSums(ctx, names, { ...options, kind: options.node ? 'nodes' : 'services' });
  const client = await ctx.client();
  const all = options.all === true ? { all: true as const } : {};
  const wanted = names.length > 0 ? names : (await client.containers.list({}, all)).map(({ Id }) => Id);
  if (options.stream) return follow(ctx, client, { wanted, trunc: options.trunc });
  const found: ApiStats[] = [];
  const ask = async (name: string) => {
    for await (const stats of client.containers.stats(name, { stream: false })) found.push(stats);
  };
  await Promise.all(wanted.map((name) => forEach(ctx, [name], ask)));
  printList(ctx, columnsOf(options.trunc), sorted(found), { format: options.format });
}

/** Redraws the table as samples arrive. */
async function follow(
  ctx: Context,
  client: Client,
  { wanted, trunc }: { readonly wanted: readonly string[]; readonly trunc: boolean },
): Promise<void> {
  const leave = new AbortController();
  const cancelInterrupt = ctx.onInterrupt(() => leave.abort());
  const display = new Display({ ...ctx, stderr: ctx.stdout }, false);
  const known = new Map<string, ApiStats>();
  const columns = columnsOf(trunc);
  const draw = () => {
    const rows = sorted([...known.values()]).map((stats) => columns.map((column) => String(column.value(stats))));
    const lines = renderTable([columns.map(({ header }) => header), ...rows])
      .trimEnd()
      .split('\n');
    display.show(lines.map((line, at) => [String(at), line]));
  };
  await Promise.all(
    wanted.map((name) =>
      forEach(ctx, [name], async () => {
        for await (const stats of client.containers.stats(name, { stream: true }, leave.signal)) {
          known.set(stats.id, stats);
          draw();
        }
        known.delete(name);
      }),
    ),
  );
  cancelInterrupt();
}

function sorted(all: readonly ApiStats[]): readonly ApiStats[] {
  return [...all].sort((a, b) => naturally(a.name, b.name));
}

function columnsOf(trunc: boolean): readonly Column<ApiStats>[] {
  const column = (field: string, header: string, value: (one: ApiStats) => string) => ({
    ...{ field, header, value, shown: true },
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

/** CPU usage in cores. */
function cpuShare({ cpu_stats: now, precpu_stats: before }: ApiStats): number {
  const used = now.cpu_usage.total_usage - before.cpu_usage.total_usage;
  const possible = (now.system_cpu_usage ?? 0) - (before.system_cpu_usage ?? 0);
  return used > 0 && possible > 0 ? (used / possible) * (now.online_cpus ?? 1) : 0;
}

/** Excludes inactive page cache. */
function memoryOf({ memory_stats: { usage = 0, stats = {} } }: ApiStats): number {
  return Math.max(0, usage - (stats.inactive_file ?? 0));
}
