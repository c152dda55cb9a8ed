import type { Command } from 'commander';
import type { Filters } from '../../client/index.ts';
import type { ImageOnNode } from '../../model/messages/image.ts';
import { humanDuration } from '../../model/values/duration.ts';
import { shownImageName } from '../../model/values/image-reference.ts';
import { describeTags, type ImageRow, listImageRows } from '../../presentation/image-rows.ts';
import { copiesText, originText } from '../../presentation/images.ts';
import { shortenCommit } from '../../presentation/update-text.ts';
import type { Context } from '../context.ts';
import { collectFilter, formatHelp } from '../options.ts';
import { getWidth } from '../output/screen.ts';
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
      if (format === undefined && quiet !== true && getWidth(ctx.stdout) !== undefined) return printMerged(ctx, images);
      const rows = images.toSorted((a, b) => naturally(a.name, b.name) || naturally(a.hostname, b.hostname));
      if (quiet !== true || format !== undefined) return printList(ctx, columns(ctx.clock.now()), rows, { format });
      for (const id of new Set(rows.map(idOf))) ctx.stdout.write(`${id}\n`);
    });
}

/**
 * Prints one row for each image, for a terminal. Scripts get a row for each name and node instead.
 */
async function printMerged(ctx: Context, images: readonly ImageOnNode[]): Promise<void> {
  const client = await ctx.client();
  const [tasks, services] = await Promise.all([
    client.tasks.list({ 'desired-state': ['running'] }),
    client.services.list(),
  ]);
  const column = (header: string, value: (row: ImageRow) => unknown) => ({ field: header, header, value, shown: true });
  const merged = [
    column('REPOSITORY', ({ repository }) => repository),
    column('TAG', describeTags),
    column('IMAGE ID', idOf),
    ...(images.some(describeCommit) ? [column('COMMIT', ({ first }) => describeCommit(first))] : []),
    column('RUN BY', ({ runBy }) => runBy.map(({ name }) => name).join(', ')),
    column('PULLED', ({ first }) => describeArrival(first, ctx.clock.now())),
    column('SIZE', ({ sizeBytes }) => humanSize(sizeBytes)),
    column('NODES', ({ nodeCount }) => nodeCount),
    column('ORIGIN', ({ first }) => originText(first)),
    column('COPIES', ({ first }) => copiesText(first)),
    column('NEEDED BY', ({ neededBy }) => neededBy.join(', ')),
  ];
  printList(ctx, merged, listImageRows(images, tasks, services), { spare: ['ORIGIN', 'NEEDED BY', 'PULLED', 'NODES'] });
}

function describeCommit({ kept }: ImageOnNode): string {
  return kept?.commit === undefined ? '' : shortenCommit(kept.commit);
}

function describeArrival({ storedAt, usedAt, nodeId }: ImageOnNode, now: number): string {
  return usedAt === undefined && nodeId !== '' ? 'imported' : `${humanDuration(Math.max(0, now - storedAt))} ago`;
}

const idOf = ({ digest }: Pick<ImageOnNode, 'digest'>) => digest.replace(/^\w+:/, '').slice(0, 12);

function columns(now: number): Column<ImageOnNode>[] {
  const column = (field: string, header: string, value: (image: ImageOnNode) => string, shown = true) => ({
    field,
    header,
    value,
    shown,
  });
  return [
    column('Repository', 'REPOSITORY', ({ name }) => shownImageName(name).repository),
    column('Tag', 'TAG', ({ name, hasLostTag }) => (!hasLostTag && shownImageName(name).tag) || '<none>'),
    column('ID', 'IMAGE ID', idOf),
    column('Node', 'NODE', ({ hostname }) => hostname),
    column('Pulled', 'PULLED', (image) => describeArrival(image, now)),
    column('Size', 'SIZE', ({ sizeBytes }) => humanSize(sizeBytes)),
    column('Origin', 'ORIGIN', originText),
    column('Copies', 'COPIES', copiesText),
    column('NeededBy', 'NEEDED BY', ({ neededBy }) => neededBy.join(', ')),
    column('Commit', 'COMMIT', describeCommit, false),
    column('Digest', 'DIGEST', ({ digest }) => digest, false),
  ];
}
