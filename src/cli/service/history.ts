import type { Command } from 'commander';
import type { ApiRevision, ApiService } from '../../client/index.ts';
import { defined } from '../../lib/defined.ts';
import { jobSizeOf, replicasOf } from '../../model/defaults.ts';
import { type ShownChange, showChange, type ValueOptions } from '../../model/services/change-text.ts';
import { diffSpecs } from '../../model/services/spec-diff.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import { imageWithoutDigest } from '../../model/values/image-reference.ts';
import { shortenDigest } from '../../presentation/images.ts';
import {
  describeScaling,
  getOriginalSpec,
  outcomeText,
  rewordState,
  shortenCommit,
} from '../../presentation/update-text.ts';
import { networkNames } from '../../stack/deploy/operations.ts';
import type { Context } from '../context.ts';
import { addShowValuesOption, formatHelp } from '../options.ts';
import { getWidth } from '../output/screen.ts';
import { type Column, printList } from '../output/table.ts';
import { ago } from '../output/time.ts';
import { printProblems } from '../output/warnings.ts';

type Describe = (from: ServiceSpec, to: ServiceSpec) => readonly string[];

interface Row extends Omit<ApiRevision, 'Revision'> {
  /** Absent: the spec waits, or was dropped. */
  readonly Revision?: number;
  readonly isCurrent: boolean;
  /** What has changed since the revision before. */
  readonly changes: readonly string[];
}

interface Options extends ValueOptions {
  readonly format?: string;
  readonly quiet?: true;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] SERVICE')
    .argument('<service>')
    .option('--format <format>', formatHelp)
    .option('-q, --quiet', 'Only display revision numbers')
    .action((name: string, options: Options) => list(ctx, name, options));
  addShowValuesOption(command);
}

async function list(ctx: Context, name: string, options: Options): Promise<void> {
  const { format, quiet } = options;
  const client = await ctx.client();
  const revisions = await client.services.history(name);
  if (quiet === true && format === undefined) {
    for (const { Revision } of revisions) ctx.stdout.write(`${Revision}\n`);
    return;
  }
  const networks = networkNames(await client.networks.list());
  const isBrief = format === undefined && getWidth(ctx.stdout) !== undefined;
  const describeChanges: Describe = (from, to) =>
    diffSpecs(from, to, networks)
      .map((change) => showChange(change, options))
      .map((one) => (isBrief ? describeBriefly(one) : one.Text));
  const rows = revisions.map((revision, at): Row => {
    const original = getOriginalSpec(revision);
    const texts = describeChanges(revisions[at + 1]?.Spec ?? original, original);
    const scaling = describeScaling(revision, (time) => ago(time, ctx.clock.now()).toLowerCase());
    return { ...revision, isCurrent: at === 0, changes: [...texts, ...scaling] };
  });
  // Programs read the output of `--format`, so a format that does not name the commit gives what it
  // always gave.
  const hasCommit = format === undefined ? rows.some(({ Commit }) => Commit !== undefined) : format.includes('Commit');
  const shown = columns(ctx.clock.now()).filter(({ field }) => hasCommit || field !== 'Commit');
  // A write that waits is no revision, so programs get no row for it.
  const service = format === undefined ? await client.services.inspect(name, { status: true }) : undefined;
  const queued = service === undefined ? [] : listQueuedRow(service, describeChanges);
  printList(ctx, shown, [...queued, ...rows], { format, spare: ['REPLICAS', 'IMAGE'] });
  if (service !== undefined && queued.length > 0) printProblems(ctx, [service]);
}

/** Returns a list with the row of the spec that waits or was dropped, if there is one. */
function listQueuedRow({ Spec, TsCluster, ServiceStatus }: ApiService, describeChanges: Describe): readonly Row[] {
  const { QueuedAt = 0, QueuedBy, QueuedSpec } = TsCluster ?? {};
  if (QueuedSpec === undefined) return [];
  const row: Row = {
    Since: new Date(QueuedAt).toISOString(),
    Spec: QueuedSpec,
    ...defined({ By: QueuedBy }),
    Outcome: ServiceStatus?.Queued?.HasFailed && !ServiceStatus.Queued.NeedsStart ? 'dropped' : 'waiting',
    isCurrent: false,
    changes: describeChanges(Spec, QueuedSpec),
  };
  return [row];
}

/**
 * Describes a change briefly. A changed image is shown by its new digest if its name stays, and
 * otherwise by its old and new name alone.
 */
function describeBriefly({ Field, Old = '', New = '', Text }: ShownChange): string {
  if (Field !== 'image') return Text;
  const [oldName, newName] = [imageWithoutDigest(Old), imageWithoutDigest(New)];
  if (oldName !== newName) return `image: ${oldName} -> ${newName}`;
  return `image: ${shortenDigest(New).replace(/.*@/, '')}`;
}

function columns(now: number): readonly Column<Row>[] {
  return [
    column('Revision', 'REVISION', (row) => row.Revision ?? '-'),
    column('Since', 'SINCE', (row) => ago(row.Since, now)),
    column('Image', 'IMAGE', (row) => imageWithoutDigest(row.Spec.TaskTemplate.ContainerSpec.Image)),
    column('Replicas', 'REPLICAS', (row) => replicasText(row.Spec)),
    column('Current', 'CURRENT', (row) => (row.isCurrent ? '*' : '')),
    column('By', 'BY', (row) => row.By ?? ''),
    { ...column('Outcome', 'OUTCOME', outcomeText), reword: rewordState },
    column('Commit', 'COMMIT', (row) => shortenCommit(row.Commit)),
    column('Changes', 'CHANGES', (row) => row.changes.join('; ')),
  ];
}

function column(field: string, header: string, value: (row: Row) => unknown): Column<Row> {
  return { field, header, shown: true, value };
}

function replicasText(spec: ServiceSpec): string {
  if (spec.Mode.Global !== undefined || spec.Mode.GlobalJob !== undefined) return 'global';
  return String(spec.Mode.ReplicatedJob === undefined ? replicasOf(spec) : jobSizeOf(spec).totalCompletions);
}
