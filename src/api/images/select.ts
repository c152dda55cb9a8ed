/** Which images a name or the filters of `docker images` stand for. */

import type { Clock } from '../../lib/clock.ts';
import { ClusterError } from '../../lib/errors.ts';
import type { ClusterImageRow } from '../../model/messages/cluster-images.ts';
import { digestIn, getRepository } from '../../model/releases/image-pin.ts';
import { canonicalName, parseImageReference, shownImageName } from '../../model/values/image-reference.ts';
import { type Filters, untilFilter } from '../filters.ts';
import { patternMatcher, wildcardPattern } from '../patterns.ts';
import type { ImageDocument } from './convert.ts';

export const filterKeys = new Set(['before', 'dangling', 'label', 'label!', 'reference', 'since', 'until']);

/** A digest or its start, with or without the algorithm. */
export const imageIdPattern = /^(?:sha256:)?([0-9a-f]{4,64})$/;

export function hasImageId(digest: string, text: string): boolean {
  const [, start] = imageIdPattern.exec(text) ?? [];
  return start !== undefined && digest.startsWith(`sha256:${start}`);
}

/**
 * Finds an image by name or id. If several images have the same tag, the newest wins. Errors:
 * `not_found`, as in Docker.
 */
export function findImage(images: readonly ImageDocument[], text: string): ImageDocument {
  const { repository, tag, digest } = shownImageName(text);
  const named = images.filter(({ Id, RepoTags, RepoDigests }) =>
    digest === undefined
      ? Id === text || RepoTags.includes(`${repository}:${tag}`)
      : RepoDigests.includes(`${repository}@${digest}`),
  );
  const byId = images.filter(({ Id }) => hasImageId(Id, text));
  const found = named.toSorted((a, b) => b.Created - a.Created)[0] ?? (byId.length === 1 ? byId[0] : undefined);
  if (found === undefined) throw new ClusterError('not_found', `No such image: ${text}`);
  return found;
}

/**
 * Lists the images that match the filters. With the filter `reference`, each image keeps only the
 * names that match it.
 */
export function selectImages(all: readonly ImageDocument[], filters: Filters, clock: Clock): readonly ImageDocument[] {
  const timesOf = (key: string) => filters.get(key).map((text) => findImage(all, text).Created);
  const [since, before] = [timesOf('since'), [...timesOf('before'), untilFilter(filters, clock.now()) / 1000]];
  const dangling = filters.flag('dangling');
  const selected = all.filter(
    ({ Created, RepoTags, Labels }) =>
      since.every((time) => Created > time) &&
      before.every((time) => Created < time) &&
      (dangling === undefined || dangling === (RepoTags.length === 0)) &&
      filters.selectsLabels(Labels),
  );
  if (!filters.has('reference')) return selected;
  const fits = patternMatcher(filters.get('reference').map(wildcardPattern), clock);
  const isMeant = (name: string) => spellings(name).some(fits);
  return selected
    .map((one) => ({ ...one, RepoTags: one.RepoTags.filter(isMeant), RepoDigests: one.RepoDigests.filter(isMeant) }))
    .filter(({ RepoTags, RepoDigests }) => RepoTags.length + RepoDigests.length > 0);
}

/**
 * Lists the spellings of an image's name: short and full, each with and without its tag or digest.
 */
function spellings(name: string): readonly string[] {
  const reference = parseImageReference(name);
  const { registry, repository } = reference;
  return [name, shownImageName(name).repository, canonicalName(reference), `${registry}/${repository}`];
}

/** Whether the image is listed under `name`, which has the form in which a node stores it. */
export function isListedAs({ RepoTags, RepoDigests }: ImageDocument, name: string): boolean {
  const { repository, tag, digest } = shownImageName(name);
  if (tag !== undefined) return RepoTags.includes(`${repository}:${tag}`);
  return digest === undefined || RepoDigests.includes(`${repository}@${digest}`);
}

/** Selects the managers' images that share a digest or a repository with one of the references. */
export function selectAlike(
  rows: readonly ClusterImageRow[],
  references: readonly string[],
): readonly ClusterImageRow[] {
  const [digests, repositories] = [new Set(references.map(digestIn)), new Set(references.map(getRepository))];
  return rows.filter(
    ({ digest, repository, names, standsFor = [] }) =>
      digests.has(digest) ||
      [repository, ...names, ...standsFor.map(({ name }) => name)].some((name) =>
        repositories.has(getRepository(name)),
      ),
  );
}
