/** Docker's clients see each image once, however many nodes have it. */
import type { ImageList } from '../../model/image.ts';
import { shownImageName } from '../../model/image-reference.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ClusterView } from '../../model/view.ts';
import { imageNameOf } from '../../tasks/images.ts';
import { unknown } from '../volumes/convert.ts';

interface ImageDocument {
  readonly RepoTags: string[];
  readonly RepoDigests: string[];
  /** When the last node got it, or else its service, in seconds since the epoch. */
  Created: number;
  Size: number;
  Containers: number;
}

/** The images on the nodes, and those of services that no node has pulled yet. */
export function imageDocuments(view: ClusterView, { images }: ImageList) {
  const byId = new Map<string, ImageDocument>();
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
  return [...byId].map(([Id, document]) => ({ Id, ParentId: '', ...document, SharedSize: unknown, Labels: {} }));
}

function add(list: string[], text: string): void {
  if (!list.includes(text)) list.push(text);
}
