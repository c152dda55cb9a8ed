import type { Command } from 'commander';
import type { ApiService } from '../../client/index.ts';
import { stackLabel } from '../../model/services/labels.ts';
import { rewordState, updatesText, updateText } from '../../presentation/update-text.ts';
import type { Context } from '../context.ts';
import { formatHelp } from '../options.ts';
import { type Column, printList } from '../output/table.ts';
import { naturally } from '../output/text.ts';
import { printProblems } from '../output/warnings.ts';

interface Row {
  readonly name: string;
  readonly services: readonly ApiService[];
}

const columns: readonly Column<Row>[] = [
  { field: 'Name', header: 'NAME', shown: true, value: (row) => row.name },
  { field: 'Services', header: 'SERVICES', shown: true, value: (row) => String(row.services.length) },
];

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('--format <format>', formatHelp)
    .action(async (options: { format?: string }) => {
      const services = await (await ctx.client()).services.list({ label: [stackLabel] }, { status: true });
      const stackOf = ({ Spec }: ApiService) => Spec.Labels[stackLabel] ?? '';
      const rows = [...new Set(services.map(stackOf))].map((name) => ({
        name,
        services: services.filter((one) => stackOf(one) === name),
      }));
      const update: Column<Row> = {
        field: 'Update',
        header: 'UPDATE',
        shown: services.some(updateText),
        value: (row) => updatesText(row.services),
        reword: rewordState,
      };
      printList(
        ctx,
        [...columns, update],
        rows.sort((a, b) => naturally(a.name, b.name)),
        options,
      );
      if (options.format === undefined) printProblems(ctx, services);
    });
}
