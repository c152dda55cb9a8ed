import type { Command } from 'commander';
import { givesRoot } from '../../access/grants.ts';
import type { ApiAccess } from '../../client/index.ts';
import { formatCreation } from '../../model/access.ts';
import type { Context } from '../context.ts';
import { formatHelp } from '../options.ts';
import { type Column, type ListOptions, printList } from '../output/table.ts';
import { naturally } from '../output/text.ts';
import { ago } from '../output/time.ts';
import { printWarnings } from '../output/warnings.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('--format <format>', formatHelp)
    .action(async (options: ListOptions) => {
      const accesses = await (await ctx.client()).access.list();
      const sorted = accesses.sort((a, b) => naturally(a.Name, b.Name));
      const isForPeople = options.format === undefined;
      printList(ctx, columns(ctx.clock.now(), isForPeople), sorted, options);
      if (!isForPeople) return;
      printWarnings(ctx, { Warnings: sorted.flatMap(listWarnings) });
      printRenewals(ctx, sorted);
    });
}

function listWarnings({ Name, State, Limit, Closed }: ApiAccess): readonly string[] {
  const root = State === 'valid' ? (Limit?.Allow.filter(givesRoot) ?? []) : [];
  return [
    ...(root.length === 0 ? [] : [`access "${Name}" can become root on every node, through ${root.join(', ')}`]),
    ...(Closed === undefined ? [] : [Closed]),
  ];
}

function printRenewals(ctx: Context, accesses: readonly ApiAccess[]): void {
  const ended = accesses.filter(({ State }) => State !== 'valid');
  if (ended.length === 0) return;
  ctx.stderr.write('An entry that is not valid gives no access: remove it and create it again.\n');
  for (const { Name: name, ReadOnly: readOnly, Limit } of ended) {
    const limit = Limit && { limit: { stacks: Limit.Stacks, grants: Limit.Allow } };
    ctx.stderr.write(`    tscluster access rm ${name}\n    ${formatCreation({ name, readOnly, ...limit })}\n`);
  }
}

/**
 * Defines the columns of `access ls`. Only people see the state `suspended`: a script may remove
 * every access that is not `valid`, so scripts get the separate field `Closed`.
 */
function columns(now: number, isForPeople: boolean): Column<ApiAccess>[] {
  const column = (field: string, value: (access: ApiAccess) => string) => ({
    field,
    value,
    shown: true,
    header: field.toUpperCase(),
  });
  return [
    column('Name', ({ Name }) => Name),
    column('Rights', ({ ReadOnly, Limit }) => (Limit ? 'limited' : ReadOnly ? 'read-only' : 'full')),
    column('State', ({ State, Closed }) => (isForPeople && Closed !== undefined ? 'suspended' : State)),
    { ...column('Closed', ({ Closed }) => Closed ?? ''), shown: false },
    column('Created', ({ CreatedAt }) => ago(CreatedAt, now)),
    column('Expires', ({ ExpiresAt }) => ExpiresAt.slice(0, 10)),
    { ...column('Maker', ({ MadeBy }) => MadeBy ?? 'unknown'), header: 'CREATED BY' },
    column('Stacks', ({ Limit }) => Limit?.Stacks.join(',') ?? ''),
    column('Allowed', ({ Limit }) => Limit?.Allow.join(',') ?? ''),
  ];
}
