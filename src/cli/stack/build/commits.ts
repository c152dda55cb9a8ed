/** The git commits between which a deploy moves its services. */
import { isAbsolute } from 'node:path';
import type { ApiRevision } from '../../../client/index.ts';
import { defined } from '../../../lib/defined.ts';
import { listed } from '../../../lib/listed.ts';
import { isRecord } from '../../../lib/record.ts';
import { digestIn, imageIn } from '../../../model/releases/image-pin.ts';
import { shortenCommit } from '../../../presentation/update-text.ts';
import type { Notice } from '../../../stack/deploy/notices.ts';
import type { ServiceOperation } from '../../../stack/deploy/operations.ts';
import type { LoadedStack } from '../../../stack/index.ts';
import type { Context } from '../../context.ts';
import type { ListPushed } from './earlier-builds.ts';
import { isAncestor, lacksCommit } from './git.ts';

/**
 * The commits before and after a deploy. A side is absent if its image is no build, or git did not
 * know the commit.
 */
export interface CommitChange {
  readonly Old?: string;
  readonly New?: string;
}

/**
 * Finds the commits of a service before and after a write, if they differ. `built` is the commit
 * that this deploy has built from.
 */
export async function findCommitChange(
  { spec }: ServiceOperation,
  history: readonly ApiRevision[],
  built: string | undefined,
  listPushed: ListPushed,
): Promise<CommitChange | undefined> {
  const [Old, digest] = [history[0]?.Commit, digestIn(imageIn(spec))];
  const known = history.find(({ Spec }) => imageIn(Spec) === imageIn(spec));
  const pushed = built === undefined && known === undefined && digest !== undefined ? await listPushed() : [];
  const New = built ?? known?.Commit ?? pushed.find((image) => image.digest === digest)?.commit;
  return Old === New ? undefined : defined({ Old, New });
}

/** Warns of the services that go back to an ancestor, as from a checkout that is out of date. */
export async function warnOfAncestors(
  ctx: Context,
  loaded: LoadedStack,
  changes: ReadonlyMap<string, CommitChange> = new Map(),
): Promise<readonly Notice[]> {
  const folders = listSourceFolders(loaded);
  const notices: Notice[] = [];
  for (const group of Map.groupBy([...changes], ([, { Old, New }]) => `${Old} ${New}`).values()) {
    const { Old, New } = group[0]?.[1] ?? {};
    if (Old === undefined || New === undefined) continue;
    const move = `this deploy takes ${listed(group.map(([name]) => name))} from commit ${shortenCommit(Old)}`;
    const warn = (text: string) =>
      notices.push({ kind: 'ancestor', text: `${text}. If you do not mean that, run "git pull", and build again` });
    if (await isAncestor(folders, New, Old, ctx.env)) warn(`${move} back to its ancestor ${shortenCommit(New)}`);
    else if (await lacksCommit(folders, Old, New, ctx.env))
      warn(`${move}, which this checkout lacks, to ${shortenCommit(New)}, which may be older`);
  }
  return notices;
}

/** Lists the folders whose checkouts may know the commits of a stack's builds. */
export function listSourceFolders({ directory, file }: LoadedStack): readonly string[] {
  const contexts = Object.values(file.services).map(({ build }) => (isRecord(build) ? build['context'] : build));
  return [directory, ...contexts.filter((context) => typeof context === 'string').filter(isAbsolute)];
}
