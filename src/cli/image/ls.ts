import type { Command } from 'commander';
import type { Filters } from '../../client/index.ts';
import type { ImageOnNode } from '../../model/messages/image.ts';
import { humanDuration } from '../../model/values/duration.ts';
import { shownImageName } from '../../model/values/image-reference.ts';
import { copiesText, originText } from '../../presentation/images.ts';
import type { Context } from '../context.ts';
import { collectFilter, formatHelp } from '../options.ts';
import { type Column, printList } from '../output/table.ts';
import { humanSize, naturally } from '../output/text.ts';

interface Options {
  readonly filter?: Filters;
  readonly format?: string;
  readonly quiet?: true;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('-f, --filter <filter>', 'Filter output: before, dangling, label, reference, since, until', collectFilter)
    .option('--format <format>', formatHelp)
    .option('-q, --quiet', 'Only display image IDs')
    .action(async ({ filter, format, quiet }: Options) => {
      const { images, warnings } = await (await ctx.client()).images.list(filter);
      for (const warning of warnings) ctx.stderr.write(`WARNING: ${warning}\n`);
      const rows = images.toSorted((a, b) => naturally(a.name, b.name) || naturally(a.hostname, b.hostname));
      if (quiet !== true || format !== undefined)
        return printList(ctx, columns(ctx.clock.now()), rows, { format, spare: ['PULLED', 'ORIGIN', 'NEEDED BY'] });
      for (const id of new Set(rows.map(idOf))) ctx.stdout.write(`${id}\n`);
    });
}

const idOf = ({ digest }: ImageOnNode) => digest.replace(/^\w+:/, '').slice(0, 12);

function columns(now: number): Column<ImageOnNode>[] {
  const column = (field: string, header: string, value: (image: ImageOnNode) => string, shown = true) => ({
    field,
    header,
    value,
    shown,
  });
  return [
    column('Repository', 'REPOSITORY', ({ name }) => shownImageName(name).repository),
    column('Tag', 'TAG', ({ name }) => shownImageName(name).tag ?? '<none>'),
    column('ID', 'IMAGE ID', idOf),
    column('Node', 'NODE', ({ hostname }) => hostname),
    column('Pulled', 'PULLED', ({ storedAt, usedAt, nodeId }) =>
      usedAt === undefined && nodeId !== '' ? 'imported' : `${humanDuration(Math.max(0, now - storedAt))} ago`,
    ),
    column('Size', 'SIZE', ({ sizeBytes }) => humanSize(sizeBytes)),
    column('Origin', 'ORIGIN', originText),
    column('Copies', 'COPIES', copiesText),
    column('NeededBy', 'NEEDED BY', ({ neededBy }) => neededBy.join(', ')),
    column('Digest', 'DIGEST', ({ digest }) => digest, false),
  ];
}
