/** Serves blobs to other nodes. A worker reads only the images of its own tasks. */

import { digestOf } from '../../images/cluster-images.ts';
import { BoundedCache } from '../../lib/bounded-cache.ts';
import { ClusterError } from '../../lib/errors.ts';
import { Semaphore } from '../../lib/semaphore.ts';
import type { BlobRequest, NodeStream } from '../../model/messages/node-stream.ts';
import { noCopy, sendBlob } from '../../rpc/blobs.ts';
import { isLive } from '../../tasks/task.ts';
import { type Contents, contentsOf, unlessIncomplete } from './contents.ts';
import type { ImagesOptions } from './context.ts';

const transfersMax = 8;
const cachedMax = 64;

export class BlobServer {
  readonly #options: ImagesOptions;
  /** Managers and workers have separate limits, so that a push never waits for a rollout. */
  readonly #turns = { manager: new Semaphore(transfersMax), worker: new Semaphore(transfersMax) };
  readonly #contents = new BoundedCache<string, Contents>(cachedMax);

  constructor(options: ImagesOptions) {
    this.#options = options;
  }

  async serve(stream: NodeStream, request: BlobRequest, nodeId: string): Promise<void> {
    // A node may hear of its task before this manager does.
    if (this.#roleFor(request, nodeId) === undefined) await this.#options.consensus.readBarrier();
    const role = this.#roleFor(request, nodeId);
    if (role === undefined) throw new ClusterError('permission_denied', 'no task of this node has the image');
    if (!(await this.#isPart(request))) throw noCopy();
    stream.send({ kind: 'blobQueued' });
    await this.#turns[role].run(() => sendBlob(stream, request, this.#options), stream.ended);
  }

  #roleFor({ image }: BlobRequest, nodeId: string): 'manager' | 'worker' | undefined {
    const { view } = this.#options.store;
    if (view.get('node', nodeId)?.role === 'manager') return 'manager';
    const references = new Set(
      [...view.tasksOfNode(nodeId)].filter(isLive).map(({ spec }) => spec.ContainerSpec.Image),
    );
    return [...references].some((reference) => digestOf(view, reference) === image) ? 'worker' : undefined;
  }

  async #isPart({ image, digest }: BlobRequest): Promise<boolean> {
    if (this.#contents.get(image)?.parts.has(digest) === true) return true;
    const contents = await contentsOf(this.#options.blobs, image).catch(unlessIncomplete);
    if (contents !== undefined) this.#contents.set(image, contents);
    return contents?.parts.has(digest) === true;
  }
}
