import type { Command } from 'commander';
import type { SavedImage } from '../../client/images/save.ts';
import { ClusterError, invalid } from '../../lib/errors.ts';
import type { ClusterImageRow } from '../../model/messages/cluster-images.ts';
import { shownImageName } from '../../model/values/image-reference.ts';
import type { Context } from '../context.ts';
import { describeNotFound } from '../describe-error.ts';
import { writeData } from '../write-data.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] IMAGE [IMAGE...]')
    .argument('<image...>')
    .option('-o, --output <file>', 'Write to a file instead of standard output')
    .action(async (names: string[], { output = '-' }: { readonly output?: string }) => {
      const { images } = await ctx.client();
      const rows = await images.listOnManagers('pushed');
      const saved = joinNames(names.flatMap((name) => findImages(rows, name)));
      await writeData(ctx, output, 'an archive', (signal) => images.save(saved, signal));
    });
}

/** Finds the pushed images that a name or an id means. Errors: `not_found`, `invalid`. */
function findImages(rows: readonly ClusterImageRow[], text: string): readonly SavedImage[] {
  const named = findNamed(rows, text);
  if (named.length > 0) return named;
  const [, hex] = /^(?:sha256:)?([0-9a-f]{4,64})$/.exec(text) ?? [];
  const [found, second] = rows.filter(({ digest }) => hex !== undefined && digest.startsWith(`sha256:${hex}`));
  if (second !== undefined) throw invalid(`several images begin with ${text}: give more digits`);
  if (found !== undefined) return [{ repository: found.repository, digest: found.digest, names: [] }];
  const advice = 'Only built and pushed images can be saved: get a pulled one from its registry';
  throw new ClusterError('not_found', describeNotFound(text, `No such image: ${text}. ${advice}`));
}

/**
 * As in Docker, a repository alone means all its tags. A tag before a digest, as a service has it,
 * names that digest in the archive.
 */
function findNamed(rows: readonly ClusterImageRow[], text: string): readonly SavedImage[] {
  const { repository, tag, digest } = shownImageName(text);
  if (digest !== undefined) {
    const names = tag === undefined ? [] : [`${repository}:${tag}`];
    return rows.some((row) => row.digest === digest) ? [{ repository, digest, names }] : [];
  }
  const hasTag = /:[^/]*$/.test(text);
  const isMeant = (name: string): boolean =>
    hasTag ? name === `${repository}:${tag}` : shownImageName(name).repository === repository;
  return rows
    .map((row) => ({ repository, digest: row.digest, names: row.names.filter(isMeant) }))
    .filter(({ names }) => names.length > 0);
}

/** Lists each image once. Errors: `invalid`, if two images would have the same name. */
function joinNames(found: readonly SavedImage[]): readonly SavedImage[] {
  const images = new Map<string, SavedImage>();
  for (const image of found) {
    const names = new Set([...(images.get(image.digest)?.names ?? []), ...image.names]);
    images.set(image.digest, { ...image, names: [...names] });
  }
  const twice = [...images.values()].flatMap(({ names }) => names).find((name, at, all) => all.indexOf(name) < at);
  if (twice !== undefined) throw invalid(`two of these images are named ${twice}: save each by itself`);
  return [...images.values()];
}
