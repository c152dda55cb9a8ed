/** Remembers which of several managers a client uses, and moves on when that one fails. */
import { assert } from '../../lib/assert.ts';
import { realClock } from '../../lib/real.ts';
import { type Address, type Endpoint, formatAddress, type LoginStage } from '../address.ts';
import { DaemonTransport } from '../transport.ts';
import type { AddressStatus } from './choice.ts';
import { describeStatus, examine } from './examine.ts';
import { Search } from './search.ts';

/** How long a manager is used before its status is checked again. */
export const trustMs = 1_000;

export interface Chosen {
  readonly address: Address;
  readonly status: AddressStatus;
  /** Aborts when the client has moved on to another manager. */
  readonly left: AbortSignal;
}

export class Managers {
  readonly addresses: readonly Address[];
  readonly #onNotice: Endpoint['onNotice'];
  /**
   * Separate connections for the questions of a search, which must not queue behind the client's
   * calls.
   */
  readonly #probes = new Map<Address, DaemonTransport>();
  readonly #closed = new AbortController();
  #leaving = new AbortController();
  #chosen: Chosen | undefined;
  #clusterId: string | undefined;
  #trustedUntil = 0;
  #search: Search | undefined;
  #found: Promise<Chosen> | undefined;
  #uploads = 0;

  constructor(addresses: readonly Address[], onNotice: Endpoint['onNotice']) {
    this.addresses = addresses.map((address, index) =>
      address.kind === 'ssh'
        ? {
            ...address,
            awaitTurn: async () => this.#search?.awaitTurn(index),
            onLoginStage: (stage: LoginStage) => this.#search?.noteStage(index, stage),
          }
        : address,
    );
    this.#onNotice = onNotice;
  }

  get address(): Address {
    return this.#chosen?.address ?? this.#addressAt(0);
  }

  /** Returns the manager for the next call. Errors: those of `Search.run`. */
  async choose(): Promise<Chosen> {
    this.#closed.signal.throwIfAborted();
    const isTrusted = this.#uploads > 0 || realClock.monotonic() < this.#trustedUntil;
    if (this.#chosen !== undefined && isTrusted) return this.#chosen;
    this.#found ??= this.#find();
    return this.#found;
  }

  /** Makes the next call check its manager first. */
  doubt(): void {
    this.#trustedUntil = 0;
  }

  /** Stays with the manager during an upload, which can fill a slow line and look like silence. */
  async stayDuring<T>(upload: Promise<T>): Promise<T> {
    this.#uploads++;
    return upload.finally(() => this.#uploads--);
  }

  close(): void {
    this.#closed.abort();
    this.#closeProbes(undefined);
  }

  async #find(): Promise<Chosen> {
    const { addresses } = this;
    const before = this.#chosen;
    const search = new Search({
      addresses,
      current: before && addresses.indexOf(before.address),
      clusterId: this.#clusterId,
      examine: (address, signal) => examine(this.#probeOf(address), before?.status.nodeId, signal),
      onSlow: () => before ?? this.#onNotice?.(`Waiting for a manager at ${addresses.map(formatAddress).join(', ')}.`),
    });
    this.#search = search;
    try {
      return this.#adopt(search, await search.run(this.#closed.signal));
    } finally {
      this.#search = undefined;
      this.#found = undefined;
      this.#closeProbes(this.#chosen?.address);
    }
  }

  #adopt(search: Search, index: number): Chosen {
    const [former, address, status] = [this.address, this.#addressAt(index), search.statusOf(index)];
    if (address !== former) {
      const why = describeStatus(search.statusOf(this.addresses.indexOf(former)));
      this.#onNotice?.(`Using ${formatAddress(address)}, because ${formatAddress(former)} ${why}.`);
      this.#leaving.abort();
      this.#leaving = new AbortController();
    }
    this.#clusterId ??= status.clusterId;
    this.#trustedUntil = realClock.monotonic() + trustMs;
    this.#chosen = { address, status, left: this.#leaving.signal };
    return this.#chosen;
  }

  #addressAt(index: number): Address {
    const address = this.addresses[index];
    assert(address !== undefined, 'an index names one of the addresses');
    return address;
  }

  #probeOf(address: Address): DaemonTransport {
    return this.#probes.getOrInsertComputed(address, () => new DaemonTransport(address));
  }

  #closeProbes(spared: Address | undefined): void {
    for (const [address, probe] of this.#probes) {
      if (address === spared) continue;
      probe.close();
      this.#probes.delete(address);
    }
  }
}
