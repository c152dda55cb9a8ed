/**
 * Releases the images that a former manager still stores, each once the leader calls that copy
 * spare.
 */
import type { Cancel, Clock } from '../../lib/clock.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import type { BlobStore } from '../../model/images/blob-store.ts';
import type { AgentMessage } from '../../model/messages/assignment.ts';
import { imagesMax } from '../../model/messages/image.ts';

export interface SpareCopiesOptions {
  readonly blobs: BlobStore;
  readonly clock: Clock;
  readonly log: Log;
  readonly send: (message: AgentMessage) => boolean;
}

const askMs = 10_000;

export class SpareCopies {
  readonly #options: SpareCopiesOptions;
  /** Cancels the next question. Undefined while no questions are asked. */
  #cancel: Cancel | undefined;

  constructor(options: SpareCopiesOptions) {
    this.#options = options;
  }

  /**
   * Asks the leader regularly which copies are spare, until no copy is left. The first delay lets a
   * demoted manager end.
   */
  start(): void {
    const { blobs, clock, send } = this.#options;
    this.stop();
    const ask = (owners: readonly string[]) => {
      if (owners.length === 0) this.stop();
      else send({ kind: 'unusedImages', names: [], copies: owners.slice(0, imagesMax) });
    };
    this.#cancel = clock.timer(askMs, () => {
      this.start();
      blobs.owners().then(ask, (error) => this.#failed(error));
    });
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }

  async release(owners: readonly string[]): Promise<void> {
    for (const owner of owners)
      if (this.#cancel !== undefined) await this.#options.blobs.release(owner).catch((error) => this.#failed(error));
    // A collection is requested, because after slow ones containerd puts the next off for minutes.
    if (owners.length > 0) await this.#options.blobs.sweep().catch((error) => this.#failed(error));
  }

  #failed(error: unknown): void {
    this.#options.log.debug('releasing the images of a former manager', { reason: messageOf(error) });
  }
}
