/** Docker's clients see each image once, however many nodes have it. */

import { imageNameOf } from '../../images/needed.ts';
import { defined } from '../../lib/defined.ts';
import type { ClusterImageRow } from '../../model/messages/cluster-images.ts';
import { type ImageDetails, type ImageList, imageIdOf } from '../../model/messages/image.ts';
import { TaskState } from '../../model/task-state.ts';
import { shownImageName } from '../../model/values/image-reference.ts';
import type { ClusterView } from '../../model/view.ts';
import { time } from '../common.ts';
import { unknown } from '../volumes/convert.ts';
import { markLostTags } from './tags.ts';

interface Gathered {
  readonly RepoTags: string[];
  readonly RepoDigests: string[];
  /**
   * When the last node got the image, in seconds since the epoch. If no node has the image, when
   * its service was last updated.
   */
  Created: number;
  Size: number;
  Containers: number;
}

export interface ImageDocument extends Readonly<Gathered> {
  readonly Id: string;
  readonly Labels: Readonly<Record<string, string>>;
}

/** Adds the managers' copies to the nodes' images, and a row for each name that no node has. */
export function withClusterImages(list: ImageList, rows: readonly ClusterImageRow[]): ImageList {
  const listed = new Set(
    list.images.flatMap((image) => {
      const [{ repository, tag }, id] = [shownImageName(image.name), imageIdOf(image)];
      return [`${repository}@${id}`, `${repository}:${tag}@${id}`];
    }),
  );
  const others = rows.flatMap(({ names, repository, digest, storedAt, sizeBytes, neededBy }) =>
    (names.length > 0 ? names : [repository])
      .map((name) => ({ name: `${name}@${digest}`, digest, storedAt, sizeBytes, neededBy, nodeId: '', hostname: '' }))
      .filter(({ name }) => !listed.has(name)),
  );
  const kept = new Map(
    rows.map(({ digest, origin, holders, managers, commit }) => [
      digest,
      { kept: defined({ origin, holders, managers, commit }) },
    ]),
  );
  const images = [...list.images, ...others].map((image) => ({ ...image, ...kept.get(imageIdOf(image)) }));
  return { ...list, images: markLostTags(images, rows) };
}

/**
 * Returns a document for each image on the nodes, and for each image of services that no node has
 * pulled yet.
 */
export function imageDocuments(view: ClusterView, { images, details }: ImageList): readonly ImageDocument[] {
  const byId = new Map<string, Gathered>();
  const documentOf = (name: string, known: string | undefined) => {
    const { repository, tag, digest = known } = shownImageName(name);
    const document = byId.get(digest ?? name) ?? { RepoTags: [], RepoDigests: [], Created: 0, Size: 0, Containers: 0 };
    if (tag !== undefined) add(document.RepoTags, `${repository}:${tag}`);
    if (digest !== undefined) add(document.RepoDigests, `${repository}@${digest}`);
    byId.set(digest ?? name, document);
    return document;
  };
  for (const { name, digest, storedAt, sizeBytes } of images) {
    const document = documentOf(name, digest);
    document.Created = Math.max(document.Created, Math.floor(storedAt / 1000));
    document.Size = Math.max(document.Size, sizeBytes);
  }
  const digests = new Map(images.map(({ name, digest }) => [name, digest]));
  for (const { id, spec, meta } of view.list('service')) {
    const name = imageNameOf(spec.TaskTemplate);
    const running = [...view.tasksOfService(id)].filter(({ status }) => status.state === TaskState.running);
    const document = documentOf(name, digests.get(name));
    document.Created ||= Math.floor(meta.updatedAt / 1000);
    document.Containers += running.length;
  }
  const labels = new Map(details.map((one) => [one.digest, one.labels]));
  return [...byId].map(([Id, document]) => ({
    Id,
    ParentId: '',
    ...document,
    SharedSize: unknown,
    Labels: labels.get(Id) ?? {},
  }));
}

/**
 * Builds the answer to `docker image inspect`. `details` is undefined if no node has reported what
 * the image contains.
 */
export function inspectedImage(image: ImageDocument, details: ImageDetails | undefined) {
  const { Id, RepoTags, RepoDigests, Created, Size, Labels } = image;
  const listed = { Id, RepoTags, RepoDigests, Created: time(Created * 1000), Size };
  if (details === undefined) return { ...listed, Config: { Labels } };
  const setOf = (keys: readonly string[]) => Object.fromEntries(keys.map((key) => [key, {}]));
  return {
    ...listed,
    Os: details.os,
    Architecture: details.architecture,
    Variant: details.variant,
    Config: {
      User: details.user,
      Env: details.env,
      Entrypoint: details.entrypoint,
      Cmd: details.command,
      WorkingDir: details.workingDir,
      StopSignal: details.stopSignal,
      Labels: details.labels,
      ExposedPorts: setOf(details.exposedPorts),
      Volumes: setOf(details.volumes),
    },
    RootFS: { Type: 'layers', Layers: details.diffIds },
  };
}

function add(list: string[], text: string): void {
  if (!list.includes(text)) list.push(text);
}
