import type { Command } from 'commander';
import type { ApiVolume, ApiVolumeOnNode, Filters } from '../../client/index.ts';
import { getOwn } from '../../lib/record.ts';
import { claimText, formatConsumers, formatSize } from '../../presentation/volumes.ts';
import type { Context } from '../context.ts';
import { collectFilter, formatHelp } from '../options.ts';
import { labelsText } from '../output/objects.ts';
import { getWidth } from '../output/screen.ts';
import { type Column, printList } from '../output/table.ts';
import { naturally } from '../output/text.ts';
import { ago } from '../output/time.ts';

interface Options {
  readonly filter?: Filters;
  readonly format?: string;
  readonly quiet?: true;
}

/** A volume on one node, or one that no node has yet. */
interface Row {
  readonly volume: ApiVolume;
  readonly onNode: ApiVolumeOnNode | undefined;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('-f, --filter <filter>', 'Filter output: dangling, driver, label, name', collectFilter)
    .option('--format <format>', formatHelp)
    .option('-q, --quiet', 'Only display volume names')
    .action(async (options: Options) => {
      const isQuiet = options.quiet === true && options.format === undefined;
      const { Volumes, Warnings } = await (await ctx.client()).volumes.list(options.filter, !isQuiet);
      for (const warning of Warnings ?? []) ctx.stderr.write(`WARNING: ${warning}\n`);
      const volumes = [...(Volumes ?? [])].sort((a, b) => naturally(a.Name, b.Name));
      if (isQuiet) {
        for (const { Name } of volumes) ctx.stdout.write(`${Name}\n`);
        return;
      }
      const rows = volumes.flatMap(toRows);
      const hasBackups = rows.some(({ onNode }) => onNode?.LastBackup !== undefined);
      // The column USED BY is the only one that tells the copy in use from an old copy, a dead
      // node's copy or an ended task's volume.
      const namesOwners = options.format === undefined && getWidth(ctx.stdout) !== undefined;
      const hasRemarks = rows.some(({ onNode }) => onNode?.Mark || onNode?.NodeDown || (namesOwners && onNode?.Owner));
      const hasKept = rows.some(({ onNode }) => onNode?.KeptFor !== undefined);
      printList(ctx, columns(ctx.clock.now(), { hasBackups, hasKept, namesOwners }), rows, {
        format: options.format,
        spare: ['DRIVER', 'CREATED', ...(hasRemarks ? [] : ['USED BY'])],
      });
    });
}

function toRows(volume: ApiVolume): readonly Row[] {
  const copies = (volume.Status?.Nodes ?? []).toSorted((a, b) => naturally(a.Node, b.Node));
  return copies.length === 0 ? [{ volume, onNode: undefined }] : copies.map((onNode) => ({ volume, onNode }));
}

/**
 * Says which tasks use a copy. With `namesOwners`, names the task of an anonymous volume also after
 * that task has ended. Scripts get only the tasks that use a volume.
 */
function describeUse(onNode: ApiVolumeOnNode | undefined, namesOwners: boolean): string {
  const owner = namesOwners ? onNode?.Owner : undefined;
  if (owner === undefined) return formatConsumers(onNode);
  return `${owner.Task}${owner.HasEnded ? ' (ended)' : ''}${owner.Target && ` at ${owner.Target}`}`;
}

function describeKept({ KeptFor: kept }: Pick<ApiVolumeOnNode, 'KeptFor'> = {}): string {
  return kept === undefined ? '' : `${kept.Service} at ${kept.Target}${kept.IsUnused ? ' (given up)' : ''}`;
}

interface Shown {
  readonly hasBackups: boolean;
  readonly hasKept: boolean;
  readonly namesOwners: boolean;
}

function columns(now: number, { hasBackups, hasKept, namesOwners }: Shown): Column<Row>[] {
  const column = (field: string, header: string, value: (row: Row) => unknown, shown = false): Column<Row> => ({
    field,
    header,
    shown,
    value,
  });
  return [
    column('Driver', 'DRIVER', ({ volume }) => volume.Driver ?? '', true),
    column('Name', 'VOLUME NAME', ({ volume }) => volume.Name, true),
    column('Node', 'NODE', ({ onNode }) => onNode?.Node ?? '', true),
    column('Size', 'SIZE', ({ onNode }) => formatSize(onNode), true),
    column('CreatedAt', 'CREATED', ({ volume, onNode }) => ago(onNode?.CreatedAt ?? volume.CreatedAt, now), true),
    column('UsedBy', 'USED BY', ({ onNode }) => describeUse(onNode, namesOwners), true),
    column('HomeOf', 'PINS', ({ onNode }) => claimText(onNode), true),
    column('KeptFor', 'KEPT FOR', ({ onNode }) => describeKept(onNode), hasKept),
    column(
      'LastBackup',
      'LAST BACKUP',
      ({ onNode }) => (onNode?.LastBackup ? ago(onNode.LastBackup, now) : ''),
      hasBackups,
    ),
    column('Scope', 'SCOPE', ({ volume }) => volume.Scope ?? ''),
    column('Labels', 'LABELS', ({ volume }) => labelsText(volume.Labels)),
    column(
      'Label',
      'LABEL',
      ({ volume }) =>
        (key: unknown) =>
          getOwn(volume.Labels, String(key)) ?? '',
    ),
  ];
}
