/** Stops a deploy that would undo what somebody has changed during its build. */
import type { ApiRevision } from '../../../client/index.ts';
import { printable } from '../../../lib/text.ts';
import { isSameRelease } from '../../../model/releases/update.ts';
import { stackLabel } from '../../../model/services/labels.ts';
import { diffSpecs } from '../../../model/services/spec-diff.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import { getOriginalSpec, shortenCommit } from '../../../presentation/update-text.ts';
import type { Context } from '../../context.ts';
import { CliError } from '../../failure.ts';
import { ago } from '../../output/time.ts';
import { type Deploy, type StackSource } from '../deploy/plan.ts';
import { listSourceFolders } from './commits.ts';
import { hashOf, isAncestor } from './git.ts';

/** The history of each service by the service's id, with the newest revision first. */
export type Histories = ReadonlyMap<string, readonly ApiRevision[]>;

interface Change {
  readonly revision: ApiRevision;
  /** The spec before the change. Undefined if the change created the service. */
  readonly from: ServiceSpec | undefined;
}

export async function readHistories(ctx: Context, stack: string): Promise<Histories> {
  const { services } = await ctx.client();
  const present = await services.list({ label: [`${stackLabel}=${stack}`] });
  return services.histories(present.map(({ ID }) => ID));
}

/**
 * Throws if the plan changes a service that somebody has changed since `before`. Calls `plan` only
 * if there is such a service, because a plan looks up every image.
 */
export async function refuseConcurrentChange(
  ctx: Context,
  source: StackSource,
  before: Histories,
  plan: () => Promise<Deploy>,
): Promise<void> {
  const changes: Change[] = [];
  for (const [id, history] of await readHistories(ctx, source.stack))
    for (const change of listChangesSince(before.get(id)?.[0], history))
      if (!(await isContained(ctx, source, change.revision))) changes.push(change);
  if (changes.length === 0) return;
  const written = (await plan()).operations
    .filter((one) => one.kind === 'service' && (one.action === 'removed' || one.changes.length > 0))
    .map(({ name }) => name);
  const lines = changes
    .filter(({ revision }) => written.includes(revision.Spec.Name))
    .map((change) => `  ${printable(describeChange(change, ctx.clock.now()))}\n`);
  if (lines.length === 0) return;
  throw new CliError(
    `Error: nothing was deployed, because the stack has changed during the build:\n${lines.join('')}Bring your files up to date, and deploy again. The same command now would replace those changes.`,
  );
}

/** Lists the revisions after `last`, oldest first, without restarts and automatic rollbacks. */
function listChangesSince(last: ApiRevision | undefined, history: readonly ApiRevision[]): readonly Change[] {
  return history
    .map((revision, at) => ({ revision, from: (history[at + 1] ?? last)?.Spec }))
    .filter(({ revision }) => revision.Revision > (last?.Revision ?? 0))
    .filter(({ revision }) => !(revision.IsRollback && revision.By === undefined))
    .filter(({ revision, from }) => from === undefined || !isSameRelease(from, revision.Spec))
    .reverse();
}

/** Whether a deploy made the revision from a commit that this deploy's commit contains. */
async function isContained(ctx: Context, source: StackSource, { DeployedFrom }: ApiRevision): Promise<boolean> {
  if (DeployedFrom === undefined) return false;
  const folders = listSourceFolders(source.loaded);
  for (const own of new Set(source.commits?.values()))
    if (DeployedFrom === hashOf(own) || (await isAncestor(folders, DeployedFrom, own, ctx.env))) return true;
  return false;
}

function describeChange(change: Change, now: number): string {
  const { Spec, By = 'somebody', Revision, Since } = change.revision;
  return `${Spec.Name}: ${By} ${describeDeed(change)} (revision ${Revision}, ${ago(Since, now).toLowerCase()})`;
}

function describeDeed({ revision, from }: Change): string {
  const { IsRollback, DeployedFrom } = revision;
  if (IsRollback) return 'rolled it back';
  if (DeployedFrom !== undefined) return `deployed commit ${shortenCommit(DeployedFrom)}`;
  if (from === undefined) return 'created it';
  return `changed ${[...new Set(diffSpecs(from, getOriginalSpec(revision)).map(({ Field }) => Field))].join(', ')}`;
}
