/** One row for each image, for people. The API lists a row for each name and node. Pure. */
import type { ApiService, ApiTask } from '../client/index.ts';
import { compareStrings } from '../lib/compare.ts';
import { type ImageOnNode, imageIdOf } from '../model/messages/image.ts';
import { shownImageName } from '../model/values/image-reference.ts';
import { sortedByName } from './select.ts';

export interface ImageRow extends Pick<ImageOnNode, 'digest' | 'storedAt' | 'sizeBytes' | 'neededBy'> {
  readonly repository: string;
  /** The tags that mean this image now. */
  readonly tags: readonly string[];
  /** The tags that the image had, and that have moved on or were removed. */
  readonly lostTags: readonly string[];
  readonly nodeCount: number;
  /** The services with a task that runs the image. */
  readonly runBy: readonly { readonly id: string; readonly name: string }[];
  /** The copy that reached the cluster first, which stands for all copies. */
  readonly first: ImageOnNode;
}

/**
 * Merges the copies of each image of a repository. The newest image of a repository comes first.
 */
export function listImageRows(
  images: readonly ImageOnNode[],
  tasks: readonly ApiTask[],
  services: readonly ApiService[],
): readonly ImageRow[] {
  const running = tasks.flatMap(({ NodeID, ServiceID, Spec, Status }) =>
    Status.State === 'running' ? { NodeID, ServiceID, ...shownImageName(Spec.ContainerSpec.Image) } : [],
  );
  const runningByRepository = Map.groupBy(running, ({ repository }) => repository);
  const serviceNames = new Map(services.map(({ ID, Spec }) => [ID, Spec.Name]));
  const copies = images
    .map((image) => ({ ...shownImageName(image.name), digest: imageIdOf(image), image }))
    .sort((one, other) => one.image.storedAt - other.image.storedAt);
  const held = new Set(
    copies.flatMap(({ repository, tag, image }) => (image.hasLostTag ? [] : `${repository}:${tag}`)),
  );
  const rows = [...Map.groupBy(copies, ({ repository, digest }) => `${repository}@${digest}`).values()].flatMap(
    (same) => {
      if (same[0] === undefined) return [];
      const { repository, digest, image: first } = same[0];
      // A task without a digest runs the image that has its tag on its own node.
      const users = (runningByRepository.get(repository) ?? []).filter((task) =>
        task.digest === undefined
          ? same.some(({ tag, image }) => tag === task.tag && image.nodeId === task.NodeID && !image.name.includes('@'))
          : task.digest === digest,
      );
      // An image that was pulled by its digest has a tag only in the tasks that run it.
      const named = listDistinct([...same, ...users].flatMap(({ tag }) => tag ?? []));
      const tags = named.filter((tag) => {
        const own = same.filter((copy) => copy.tag === tag);
        return own.length > 0 ? own.some(({ image }) => !image.hasLostTag) : !held.has(`${repository}:${tag}`);
      });
      const runBy = listDistinct(users.map(({ ServiceID }) => ServiceID)).flatMap((id) => {
        const name = serviceNames.get(id);
        return name === undefined ? [] : { id, name };
      });
      return {
        repository,
        digest,
        first,
        tags,
        lostTags: named.filter((tag) => !tags.includes(tag)),
        storedAt: first.storedAt,
        sizeBytes: Math.max(...same.map(({ image }) => image.sizeBytes)),
        nodeCount: listDistinct(same.flatMap(({ image }) => image.nodeId || [])).length,
        runBy: sortedByName(runBy),
        neededBy: listDistinct(same.flatMap(({ image }) => image.neededBy)),
      };
    },
  );
  return rows.sort((one, other) => compareStrings(one.repository, other.repository) || other.storedAt - one.storedAt);
}

/** Returns the tags that an image has now, or else those that it had: `(was latest)`. */
export function describeTags({ tags, lostTags }: ImageRow): string {
  if (tags.length > 0) return tags.join(', ');
  return lostTags.length > 0 ? `(was ${lostTags.join(', ')})` : '<none>';
}

function listDistinct(texts: readonly string[]): readonly string[] {
  return [...new Set(texts)].sort();
}
