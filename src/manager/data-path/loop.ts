/**
 * Takes the cluster through the steps of a change of its data path. The orders and the nodes'
 * reports are in the store, so a new leader goes on where the last one stopped. Only the time
 * limits of a trial begin anew.
 */
import type { Cancel, Clock } from '../../lib/clock.ts';
import type { Log } from '../../lib/log.ts';
import { type DataPathOrder, dataPathOf, isChanging, isTrial } from '../../model/networks/data-path.ts';
import { hasCarriedOut, membersOf } from '../../model/networks/data-path-order.ts';
import { CommitLoop } from '../store/commit-loop.ts';
import type { Store } from '../store/port.ts';
import { decideDataPath } from './decide.ts';

export interface DataPathLoopOptions {
  readonly store: Store;
  readonly clock: Clock;
  readonly log: Log;
}

/**
 * How long a trial waits for all nodes to begin it, and then for their test packets. WireGuard
 * repeats a handshake every five seconds.
 */
export const trialLimitsMs = { setUp: 300_000, packets: 20_000 } as const;

interface Wait {
  readonly turn: number;
  readonly phase: keyof typeof trialLimitsMs;
  readonly cancel: Cancel;
  isOver: boolean;
}

/** The leader's loop that stores the next step of a change of the data path. */
export class DataPathLoop extends CommitLoop {
  readonly #options: DataPathLoopOptions;
  #wait: Wait | undefined;

  constructor(options: DataPathLoopOptions) {
    super({
      ...options,
      name: 'data path',
      doing: 'changing the data path',
      record: (events) =>
        isChanging(dataPathOf(options.store.view.cluster())) &&
        events.some(({ table }) => table === 'cluster' || table === 'node'),
      run: () => this.#advance(),
    });
    this.#options = options;
  }

  override async stop(): Promise<void> {
    await super.stop();
    this.#wait?.cancel();
  }

  async #advance(): Promise<void> {
    const { store, log } = this.#options;
    const order = dataPathOf(store.view.cluster());
    const isOverdue = isTrial(order) && this.#waitFor(order).isOver;
    if (decideDataPath(store.view, isOverdue) === undefined) return;
    const written = await store.transact((tx) => {
      const cluster = tx.cluster();
      const dataPath = cluster?.dataPath?.turn === order.turn ? decideDataPath(tx, isOverdue) : undefined;
      if (cluster !== undefined && dataPath !== undefined) tx.update('cluster', { ...cluster, dataPath });
      return dataPath;
    });
    if (written !== undefined) log.info('the data path takes a step', { ...written });
  }

  #waitFor(order: DataPathOrder): Wait {
    const { store, clock } = this.#options;
    const { turn } = order;
    const phase = membersOf(store.view).every((node) => hasCarriedOut(node, order)) ? 'packets' : 'setUp';
    if (this.#wait?.turn === turn && this.#wait.phase === phase) return this.#wait;
    this.#wait?.cancel();
    const cancel = clock.timer(trialLimitsMs[phase], () => {
      wait.isOver = true;
      this.trigger();
    });
    const wait: Wait = { turn, phase, cancel, isOver: false };
    this.#wait = wait;
    return wait;
  }
}
