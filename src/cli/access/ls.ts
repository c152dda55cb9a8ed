import type { Command } from 'commander';
import type { ApiAccess } from '../../client/index.ts';
import type { Context } from '../context.ts';
import { formatHelp } from '../options.ts';
import { type Column, type ListOptions, printList } from '../output/table.ts';
import { naturally } from '../output/text.ts';
import { ago } from '../output/time.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('--format <format>', formatHelp)
    .action(async (options: ListOptions) => {
      const accesses = await (await ctx.client()).access.list();
      const sorted = accesses.sort((a, b) => naturally(a.Name, b.Name));
      printList(ctx, columns(ctx.clock.now()), sorted, options);
      if (options.format === undefined && accesses.some(({ State }) => State !== 'valid'))
        ctx.stderr.write('An entry that is not valid gives no access: remove it and create it again.\n');
    });
}

function columns(now: number): Column<ApiAccess>[] {
  const column = (field: string, value: (access: ApiAccess) => string) => ({
    field,
    value,
    shown: true,
    header: field.toUpperCase(),
  });
  return [
    column('Name', ({ Name }) => Name),
    column('Rights', ({ ReadOnly, Limit }) => (Limit ? 'limited' : ReadOnly ? 'read-only' : 'full')),
    column('State', ({ State }) => State),
    column('Created', ({ CreatedAt }) => ago(CreatedAt, now)),
    column('Expires', ({ ExpiresAt }) => ExpiresAt.slice(0, 10)),
    column('Maker', ({ MadeBy }) => MadeBy ?? 'unknown'),
    column('Stacks', ({ Limit }) => Limit?.Stacks.join(',') ?? ''),
    column('Allowed', ({ Limit }) => Limit?.Allow.join(',') ?? ''),
  ];
}
