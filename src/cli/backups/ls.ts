import type { Command } from 'commander';
import { isKind } from '../../lib/errors.ts';
import { humanSize } from '../../lib/text.ts';
import type { BackupOfVolume, BackupRun } from '../../model/messages/backups.ts';
import { formatLongestPause, formatOutcome } from '../../presentation/backups.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { formatHelp } from '../options.ts';
import { type Column, printList } from '../output/table.ts';
import { ago } from '../output/time.ts';
import { printProblemLines, printWarnings, warnOfProblems } from '../output/warnings.ts';

interface Options {
  readonly format?: string;
  readonly quiet?: true;
}

/** A run with all its volumes, or with the one that was asked for. */
interface Row {
  readonly run: BackupRun;
  readonly volumes: readonly BackupOfVolume[];
  readonly size: number;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] [VOLUME]')
    .argument('[volume]')
    .option('--format <format>', formatHelp)
    .option('-q, --quiet', 'Only display IDs')
    .action(async (volume: string | undefined, { format, quiet }: Options) => {
      const client = await ctx.client();
      const all = await client.problems().catch((error: unknown) => {
        // A limited access sees its backups, but not the problems of the cluster.
        if (isKind(error, 'permission_denied')) return undefined;
        throw error;
      });
      const problems = all?.filter(({ check }) => check === 'backups') ?? [];
      if (format === undefined) warnOfProblems(ctx, problems);
      else printProblemLines(ctx, problems);
      const { Runs, Others } = await client.backups.listWithOthers();
      printWarnings(ctx, { Warnings: [Others?.Summary ?? [], Others?.Advice ?? []].flat() });
      const runs = Runs.toReversed();
      const rows = runs.flatMap((run) => toRows(run, volume));
      const names = listNames(runs);
      if (volume !== undefined && rows.length === 0)
        throw new CliError([`Error: no backup of this cluster has a volume "${volume}"`, ...names].join('\n'));
      printList(ctx, columns(ctx.clock.now(), volume !== undefined), rows, { format: format ?? (quiet && '{{.ID}}') });
      printWarnings(ctx, { Warnings: describeChangedFiles(volume === undefined ? rows.slice(0, 1) : rows) });
      // Scripts read the table, so the names stay out of it.
      const notes = [...(runs.some(({ Removed }) => Removed) ? [partialNote] : []), ...names];
      if (volume === undefined && format === undefined && quiet === undefined && names.length > 0)
        ctx.stderr.write(`\n${notes.join('\n')}\n${nextSteps}${all === undefined ? ' with full access' : ''}.\n`);
    });
}

const partialNote =
  'A partial backup has lost some volumes to retention or to "backups rm", and restores only the others.';

const nextSteps =
  '"tscluster backups ls VOLUME" lists the backups of one, and "tscluster volume restore VOLUME" brings it back';

/**
 * Lists the saved volumes, since only the repository knows the name of one that was removed. `runs`
 * come newest first.
 */
function listNames(runs: readonly BackupRun[]): readonly string[] {
  const namesIn = (some: readonly BackupRun[]) =>
    [...new Set(some.flatMap(({ Volumes }) => Volumes.map(({ Name }) => Name)))].sort();
  const newest = namesIn(runs.slice(0, 1));
  const earlier = namesIn(runs).filter((name) => !newest.includes(name));
  return [
    ...(newest.length === 0 ? [] : [`Volumes in the newest backup: ${newest.join(', ')}`]),
    ...(earlier.length === 0 ? [] : [`Volumes only in earlier backups: ${earlier.join(', ')}`]),
  ];
}

/** Says for each volume in which of these runs its files changed while they were read. */
function describeChangedFiles(rows: readonly Row[]): readonly string[] {
  const changes = rows.flatMap(({ run, volumes }) =>
    volumes.flatMap(({ Name, ChangedFiles }) =>
      ChangedFiles ? { Name, text: `${ChangedFiles} in backup ${run.ID}` } : [],
    ),
  );
  return [...Map.groupBy(changes, ({ Name }) => Name)].map(
    ([name, ofVolume]) =>
      `files changed or vanished while volume "${name}" was read without a pause, and may be incomplete or missing: ${ofVolume.map(({ text }) => text).join(', ')}`,
  );
}

function toRows(run: BackupRun, volume: string | undefined): readonly Row[] {
  if (volume === undefined) return [{ run, volumes: run.Volumes, size: run.Size }];
  return run.Volumes.filter(({ Name }) => Name === volume).map((one) => ({ run, volumes: [one], size: one.Size }));
}

function columns(now: number, isOneVolume: boolean): Column<Row>[] {
  const column = (field: string, header: string, value: (row: Row) => unknown, shown = true): Column<Row> => ({
    field,
    header,
    shown,
    value,
  });
  return [
    column('ID', 'ID', ({ run }) => run.ID),
    column('CreatedSince', 'CREATED', ({ run }) => ago(run.CreatedAt, now)),
    column('CreatedAt', 'CREATED AT', ({ run }) => run.CreatedAt, false),
    column('Status', 'STATUS', ({ run }) => formatOutcome(run), !isOneVolume),
    column('Volumes', 'VOLUMES', ({ volumes }) => volumes.length, !isOneVolume),
    column('Node', 'NODE', ({ volumes }) => [...new Set(volumes.map(({ Node }) => Node))].join(', '), isOneVolume),
    column('Size', 'SIZE', ({ size }) => humanSize(size)),
    column('Pause', isOneVolume ? 'PAUSE' : 'LONGEST PAUSE', ({ volumes }) => formatLongestPause(volumes)),
  ];
}
