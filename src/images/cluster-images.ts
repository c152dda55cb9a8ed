/** Which images the managers keep, and for how long: `design/images.md`. Pure. */

import { isDigest } from '../model/images/blob-store.ts';
import type { Image, Node } from '../model/objects.ts';
import { listUsedSpecs } from '../model/services/next-spec.ts';
import type { ServiceSpec, TaskSpec } from '../model/spec.ts';
import { shownImageName } from '../model/values/image-reference.ts';
import type { ClusterView } from '../model/view.ts';

const dayMs = 24 * 3600_000;
const namedMs = 7 * dayMs;
const newestRetained = 10;
/**
 * How long a newly pushed image is safe from being pruned as dangling, or for lack of disk space.
 * The image index or the deploy that refers to the image comes only after the push.
 */
export const pushGraceMs = 3600_000;

export function pinnedDigest(reference: string): string | undefined {
  const [, digest] = reference.split('@');
  return isDigest(digest) ? digest : undefined;
}

/** Returns the short form of a reference, as `Image.names` has it. */
export function shortName(reference: string): string {
  const { repository, tag } = shownImageName(reference);
  return `${repository}:${tag}`;
}

/** Finds the pushed image that a reference names. A digest finds its image under any name. */
export function pushedImage(view: ClusterView, reference: string): Image | undefined {
  if (view.count('image') === 0) return undefined;
  if (reference.includes('@')) return view.get('image', pinnedDigest(reference) ?? '');
  const name = shortName(reference);
  return [...view.list('image')].findLast(({ names }) => names.includes(name));
}

/**
 * Returns the digest of the image that a reference names, or undefined if only a registry knows it.
 */
export function digestOf(view: ClusterView, reference: string): string | undefined {
  return pinnedDigest(reference) ?? pushedImage(view, reference)?.id;
}

/**
 * Returns the digests that current and previous specs pin but nobody pushed, each with one spec
 * that pins it.
 */
export function pulledImages(view: ClusterView): ReadonlyMap<string, ServiceSpec> {
  const specs = [...view.list('service')].flatMap(({ spec, previousSpec }) => [spec, previousSpec ?? []].flat());
  const pulled = specs.map((spec) => [pinnedDigest(spec.TaskTemplate.ContainerSpec.Image) ?? '', spec] as const);
  return new Map(pulled.filter(([digest]) => digest !== '' && view.get('image', digest) === undefined));
}

/**
 * Maps each image reference in a spec, revision or task, as it is written there, to the names of
 * the services that use it.
 */
export function usersByReference(view: ClusterView): ReadonlyMap<string, ReadonlySet<string>> {
  const users = new Map<string, Set<string>>();
  const add = ({ ContainerSpec: { Image: image } }: TaskSpec, name: string) =>
    users.getOrInsertComputed(image, () => new Set()).add(name);
  for (const service of view.list('service'))
    for (const { TaskTemplate, Name } of [...listUsedSpecs(service), service.previousSpec ?? service.spec])
      add(TaskTemplate, Name);
  for (const { spec } of view.list('revision')) add(spec.TaskTemplate, spec.Name);
  // The tasks of a removed service only have to stop, for which they fetch nothing.
  for (const { spec, serviceId, serviceName } of view.list('task'))
    if (view.get('service', serviceId) !== undefined) add(spec, serviceName);
  return users;
}

export function usersByDigest(view: ClusterView): ReadonlyMap<string, readonly string[]> {
  const users = new Map<string, readonly string[]>();
  for (const [reference, names] of usersByReference(view)) {
    const digest = digestOf(view, reference);
    if (digest !== undefined) users.set(digest, [...new Set([...(users.get(digest) ?? []), ...names])].sort());
  }
  return users;
}

/** Lists the commits of the builds that any service remembers, by digest. */
export function listCommits(view: ClusterView): ReadonlyMap<string, string> {
  const records = [...view.list('service')].flatMap(({ builds = [] }) => builds);
  return new Map(records.map(({ image, commit }) => [pinnedDigest(image) ?? image, commit]));
}

/**
 * Lists the pushed images that no service uses and that are old enough to go. An image without a
 * name goes after a day. A named image goes after `namedMs`, unless it is among the
 * `newestRetained` of one of its repositories.
 */
export function expiredImages(view: ClusterView, now: number): readonly Image[] {
  const all = [...view.list('image')].sort((one, other) => other.pushedAt - one.pushedAt);
  const newer = new Map<string, number>();
  const old = all.filter(({ names, pushedAt, renamedAt = 0 }) => {
    if (names.length === 0) return now - Math.max(pushedAt, renamedAt) >= dayMs;
    const repositories = [...new Set(names.map((name) => name.slice(0, name.lastIndexOf(':'))))];
    for (const repository of repositories) newer.set(repository, (newer.get(repository) ?? 0) + 1);
    return (
      now - pushedAt >= namedMs && repositories.every((repository) => (newer.get(repository) ?? 0) > newestRetained)
    );
  });
  if (old.length === 0) return [];
  const users = usersByDigest(view);
  return old.filter(({ id }) => !users.has(id));
}

/** Lists the pushed images to which no name, index, task or revision refers. */
export function danglingImages(view: ClusterView, now: number): readonly Image[] {
  const all = [...view.list('image')];
  const inIndex = new Set(all.flatMap(({ id, platforms }) => platforms.map(({ digest }) => digest !== id && digest)));
  const unnamed = all.filter(({ id, names, pushedAt, renamedAt = Number.NEGATIVE_INFINITY }) => {
    const isReplaced = renamedAt >= pushedAt;
    return names.length === 0 && !inIndex.has(id) && (isReplaced || now - pushedAt >= pushGraceMs);
  });
  if (unnamed.length === 0) return [];
  const users = usersByDigest(view);
  return unnamed.filter(({ id }) => !users.has(id));
}

export function isOnAll({ holders }: Image, managers: readonly Node[]): boolean {
  return managers.length > 0 && managers.every(({ id }) => holders.includes(id));
}
