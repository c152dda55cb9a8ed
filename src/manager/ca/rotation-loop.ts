import type { Clock } from '../../lib/clock.ts';
import type { Log } from '../../lib/log.ts';
import { CommitLoop } from '../store/commit-loop.ts';
import type { Store } from '../store/port.ts';
import { nodesBehind, rotationEnded } from './rotation.ts';

export interface RotationOptions {
  readonly store: Store;
  readonly newToken: (caPem: string) => string;
  readonly clock: Clock;
  readonly log: Log;
}

const retryMs = 2_000;

/**
 * The leader's loop that completes a root rotation once every node has a new certificate. A
 * rotation has no timeout.
 */
export class Rotation extends CommitLoop {
  readonly #options: RotationOptions;

  constructor(options: RotationOptions) {
    super({
      ...options,
      name: 'rotation',
      doing: 'the end of the rotation of the root has to wait',
      retryMs,
      record: (events) =>
        options.store.view.cluster()?.rootCa.rotation !== undefined &&
        events.some(({ table }) => table === 'node' || table === 'cluster'),
      run: () => this.#endIfFollowed(),
    });
    this.#options = options;
  }

  async #endIfFollowed(): Promise<void> {
    const { store, newToken, log } = this.#options;
    const isEnded = await store.transact((tx) => {
      const cluster = tx.cluster();
      if (cluster?.rootCa.rotation === undefined || nodesBehind(tx.list('node'), cluster.rootCa).length > 0)
        return false;
      tx.update('cluster', { ...cluster, rootCa: rotationEnded(cluster.rootCa, newToken) });
      return true;
    });
    if (isEnded)
      log.info('every node has a certificate of the new root: the old root and its join tokens count no more');
  }
}
