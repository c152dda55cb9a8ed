import type { Command } from 'commander';
import type { ApiRoute } from '../../model/messages/routes.ts';
import {
  answersText,
  certificateText,
  describeAccess,
  describeDnsRecords,
  routeWarnings,
  targetText,
  tasksText,
  warnOfWaitingRedirects,
} from '../../presentation/routes.ts';
import type { Context } from '../context.ts';
import { formatHelp } from '../options.ts';
import { type Column, type ListOptions, printList } from '../output/table.ts';
import { naturally } from '../output/text.ts';
import { printWarnings } from '../output/warnings.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('--format <format>', formatHelp)
    .action(async (options: ListOptions) => {
      const { Routes, Warnings } = await (await ctx.client()).routes.list({ answers: true });
      const sorted = Routes.toSorted((a, b) => naturally(a.URL, b.URL));
      printList(ctx, columns(ctx.clock.now()), sorted, {
        ...options,
        spare: ['TARGET'],
      });
      if (options.format !== undefined) return;
      for (const line of describeDnsRecords(sorted)) ctx.stderr.write(`${line}\n`);
      printWarnings(ctx, { Warnings: [...Warnings, ...routeWarnings(sorted), ...warnOfWaitingRedirects(sorted)] });
    });
}

function columns(now: number): Column<ApiRoute>[] {
  const column = (field: string, value: (route: ApiRoute) => string, shown = true) => ({
    field,
    value,
    shown,
    header: field.toUpperCase(),
  });
  return [
    column('URL', ({ URL }) => URL),
    column('Service', ({ Service }) => Service),
    column('Access', describeAccess),
    column('Target', targetText),
    column('Tasks', tasksText),
    column('Answers', answersText),
    column('Certificate', (route) => certificateText(route, now)),
    column('ErrorPage', ({ ErrorPage = '' }) => ErrorPage, false),
    column('DnsRecord', ({ DnsRecord = '' }) => DnsRecord, false),
    column('Problem', ({ Problem = '' }) => Problem, false),
  ];
}
