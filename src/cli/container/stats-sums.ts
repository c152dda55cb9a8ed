/**
 * `stats --service` and `stats --node`: a row for each service or node, from the samples that nodes
 * keep.
 */
import type { Client } from '../../client/index.ts';
import { sleep } from '../../lib/clock.ts';
import { printable } from '../../lib/text.ts';
import { type UsageRates, usageStepMs } from '../../model/messages/usage.ts';
import { cpuLimitOf } from '../../model/schedules/autoscale.ts';
import { binarySize, optionalPercent, percent } from '../../presentation/figures.ts';
import { sortedByName } from '../../presentation/select.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { refresher } from '../output/refresh.ts';
import { type Column, type ListOptions, printList } from '../output/table.ts';
import { nodeName } from '../output/tasks.ts';
import { humanSize, shortId } from '../output/text.ts';

interface Options extends ListOptions {
  readonly kind: 'services' | 'nodes';
  readonly stream: boolean;
  readonly trunc: boolean;
}

interface Row {
  readonly id: string;
  readonly name: string;
  readonly totalBytes?: number | undefined;
  readonly cpuLimit?: number | undefined;
  readonly rates?: UsageRates | undefined;
}

/**
 * Shows the usage of the named services or nodes, or of all without `names`. With `stream` the
 * table is refreshed until Ctrl-C ends the process.
 */
export async function showSums(ctx: Context, names: readonly string[], options: Options): Promise<void> {
  const client = await ctx.client();
  const refresh = refresher(ctx, options.stream);
  for (;;) {
    const found = await (options.kind === 'nodes' ? nodes(client, names) : services(client, names));
    const usage = await client.usage();
    if (usage.isLimited && options.kind === 'nodes')
      throw new CliError('Error: this access is limited to stacks, and sees no usage of hosts: use --service');
    const rows = sortedByName(found).map((row) => ({ ...row, rates: usage[options.kind][row.id] }));
    const warnings = Object.values(usage.unreported).map((why) => `Warning: usage is missing: ${printable(why)}\n`);
    refresh((to) => {
      printList(to, columnsOf(options, rows), rows, { ...options, spare: ['NET OUT', 'NET IN'] });
      to.stderr.write(warnings.join(''));
    });
    if (!options.stream) return;
    await sleep(ctx.clock, usageStepMs);
  }
}

async function services(client: Client, names: readonly string[]): Promise<Row[]> {
  const found = await (names.length === 0
    ? client.services.list()
    : Promise.all(names.map((name) => client.services.inspect(name))));
  return found.map(({ ID, Spec }) => ({
    id: ID,
    name: Spec.Name,
    cpuLimit: cpuLimitOf(Spec.TaskTemplate) || undefined,
  }));
}

async function nodes(client: Client, names: readonly string[]): Promise<Row[]> {
  const found = await (names.length === 0
    ? client.nodes.list()
    : Promise.all(names.map((name) => client.nodes.inspect(name))));
  return found.map((one) => ({ id: one.ID, name: nodeName(one), totalBytes: one.Description?.Resources?.MemoryBytes }));
}

function columnsOf({ kind, trunc }: Options, rows: readonly Row[]): readonly Column<Row>[] {
  const shown = rows.some(({ cpuLimit }) => cpuLimit !== undefined);
  const measured = (field: string, header: string, text: (rates: UsageRates, row: Row) => string): Column<Row> => ({
    field,
    header,
    shown: field !== 'MemPerc' || kind === 'nodes',
    value: (row) => (row.rates === undefined ? '--' : text(row.rates, row)),
  });
  return [
    { field: 'ID', header: 'ID', shown: true, value: ({ id }) => (trunc ? shortId(id) : id) },
    { field: 'Name', header: 'NAME', shown: true, value: ({ name }) => name },
    measured('CPUPerc', 'CPU %', ({ cpus }) => percent(cpus)),
    measured('MemUsage', 'MEM USAGE', ({ memoryBytes }) => binarySize(memoryBytes)),
    measured('MemPerc', 'MEM %', (rates, row) => (row.totalBytes ? percent(rates.memoryBytes / row.totalBytes) : '--')),
    measured('NetIn', 'NET IN', ({ receivedBytesPerS }) => `${humanSize(receivedBytesPerS)}/s`),
    measured('NetOut', 'NET OUT', ({ sentBytesPerS }) => `${humanSize(sentBytesPerS)}/s`),
    { field: 'CPULimit', header: 'CPU LIMIT / TASK', shown, value: ({ cpuLimit }) => optionalPercent(cpuLimit) },
    { field: 'Throttled', header: 'THROTTLED', shown, value: ({ rates }) => optionalPercent(rates?.throttled) },
  ];
}
