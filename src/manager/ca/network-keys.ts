/**
 * The keys of encrypted networks: one for the whole cluster, replaced every 12 hours. Every node
 * accepts a new key before any node encrypts with it, and still accepts the old one afterwards. So
 * no packet is lost. A node that was removed can read nothing once the next key is in use.
 */
import type { Clock } from '../../lib/clock.ts';
import type { Log } from '../../lib/log.ts';
import type { Random } from '../../lib/random.ts';
import type { NetworkKey, NetworkKeys } from '../../model/objects.ts';
import { isEncrypted } from '../../model/values/network-options.ts';
import { CommitLoop } from '../store/commit-loop.ts';
import type { Store } from '../store/port.ts';

export interface NetworkKeyOptions {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

/** How long a key is in use before the next one is created. */
export const keyUseMs = 12 * 3600_000;
/** How long a new key is distributed before nodes encrypt with it. */
export const keyNoticeMs = 10 * 60_000;

/**
 * Returns the keys after one step of the rotation, which either creates the next key or puts that
 * key to use. The first key of the list is the one in use.
 */
export function nextKeys([used, other]: readonly NetworkKey[], random: Random): readonly NetworkKey[] {
  if (used !== undefined && isNext(used, other)) return [other, used];
  const fresh = { number: (used?.number ?? 0) + 1, secret: Buffer.from(random.bytes(32)).toString('hex') };
  return used === undefined ? [fresh] : [used, fresh];
}

function isNext(used: NetworkKey, other: NetworkKey | undefined): other is NetworkKey {
  return other !== undefined && other.number > used.number;
}

function dueAt({ keys: [used, other], changedAt }: NetworkKeys): number {
  return changedAt + (used !== undefined && isNext(used, other) ? keyNoticeMs : keyUseMs);
}

/** The leader's loop that replaces the key of encrypted networks when the key is due. */
export class NetworkKeyRotation extends CommitLoop {
  readonly #options: NetworkKeyOptions;
  #cancelTimer = () => {};

  constructor(options: NetworkKeyOptions) {
    super({
      ...options,
      name: 'network keys',
      doing: 'replacing the key of encrypted networks',
      record: (events) => events.some(({ table }) => table === 'network'),
      run: () => this.#rotate(),
    });
    this.#options = options;
  }

  override async stop(): Promise<void> {
    await super.stop();
    this.#cancelTimer();
  }

  async #rotate(): Promise<void> {
    const { store, clock, random } = this.#options;
    this.#cancelTimer();
    if (![...store.view.list('network')].some(({ spec }) => isEncrypted(spec.Options))) return;
    const nextAt = await store.transact((tx) => {
      const cluster = tx.cluster();
      if (cluster === undefined) return tx.now + keyUseMs;
      const { meta: _, networkKeys: current, ...draft } = cluster;
      if (current !== undefined && dueAt(current) > tx.now) return dueAt(current);
      const networkKeys = { keys: nextKeys(current?.keys ?? [], random), changedAt: tx.now };
      tx.update('cluster', { ...draft, networkKeys });
      return dueAt(networkKeys);
    });
    this.#cancelTimer = clock.timer(Math.max(0, nextAt - clock.now()), () => this.trigger());
  }
}
