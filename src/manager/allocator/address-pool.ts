/**
 * The addresses in use on each network: those in the store, and those that are being written. Each
 * reservation has an owner: a service, a task, a quarantined address or a decision. A new
 * reservation replaces the owner's old one, so recording an event twice does no harm. The cost of a
 * change depends on its addresses, never on the number of networks or tasks.
 */
import { checkStored } from '../../lib/assert.ts';
import { DueQueue } from '../../lib/due.ts';
import { Ring } from '../../model/networks/address-ring.ts';
import type { Network, NetworkAddresses, NetworkAllocation } from '../../model/objects.ts';

interface Rings {
  readonly name: string;
  readonly v4: readonly Ring[];
  readonly v6: readonly Ring[];
}

interface Reserved {
  readonly networkId: string;
  readonly ring: Ring;
  readonly address: string;
}

interface Reservation {
  readonly reserved: readonly Reserved[];
  /** Expiry time. Absent: the reservation does not expire. */
  readonly until?: number;
}

export class AddressPool {
  readonly #networks = new Map<string, Rings>();
  readonly #reservations = new Map<string, Reservation>();
  readonly #due = new DueQueue<string>();
  readonly #onFree: (networkId: string) => void;

  constructor(onFree: (networkId: string) => void) {
    this.#onFree = onFree;
  }

  /**
   * Adds the network's subnets, unless the pool has them already: the subnets of a network never
   * change.
   */
  addNetwork({ id, spec }: Pick<Network, 'id' | 'spec'>, { subnets }: NetworkAllocation): void {
    if (this.#networks.has(id)) return;
    const rings = subnets.map((subnet) => new Ring(subnet));
    const of = (family: 4 | 6) => rings.filter((ring) => ring.family === family);
    this.#networks.set(id, { name: spec.Name, v4: of(4), v6: of(6) });
    this.#onFree(id);
  }

  removeNetwork(id: string): void {
    this.#networks.delete(id);
  }

  has(networkId: string): boolean {
    return this.#networks.has(networkId);
  }

  /**
   * Counts the network's free addresses, in the family that has fewest. Undefined: the network has
   * no subnet yet.
   */
  free(networkId: string): number | undefined {
    const rings = this.#networks.get(networkId);
    if (rings === undefined) return undefined;
    const families = [rings.v4, rings.v6].filter((family) => family.length > 0);
    return Math.min(...families.map((family) => family.reduce((sum, ring) => sum + ring.free, 0)));
  }

  /** Reserves the addresses for `owner`, in place of the owner's old reservation. */
  reserve(owner: string, wanted: readonly NetworkAddresses[], until?: number): void {
    const old = this.#reservations.get(owner);
    const reserved = wanted.flatMap(({ networkId, addresses }) =>
      addresses.flatMap((address) => this.#reserve(networkId, address) ?? []),
    );
    if (reserved.length === 0) this.#reservations.delete(owner);
    else this.#reservations.set(owner, until === undefined ? { reserved } : { reserved, until });
    if (until !== undefined && reserved.length > 0 && old?.until !== until) this.#due.add(until, owner);
    if (old !== undefined) this.#free(owner, old);
  }

  /**
   * Reserves a decision's addresses: new ones from `next`, and those that the object keeps. Returns
   * false if a new address has another owner; the decision must then be dropped.
   */
  take(owner: string, found: readonly NetworkAddresses[], held: readonly NetworkAddresses[] = []): boolean {
    this.reserve(owner, [...found, ...held]);
    this.advance(found);
    return found.every(({ networkId, addresses }) =>
      addresses.every((address) => {
        const count = this.#ringsOf(networkId).reduce((sum, ring) => sum + ring.count(address), 0);
        return checkStored(
          count === 1,
          `${owner} would get ${address} of network ${networkId}, reserved ${count} times`,
        );
      }),
    );
  }

  release(owner: string): void {
    const old = this.#reservations.get(owner);
    if (old === undefined) return;
    this.#reservations.delete(owner);
    this.#free(owner, old);
  }

  /** Releases the addresses whose quarantine has expired. */
  expire(now: number): void {
    for (const owner of this.#due.take(now)) {
      const until = this.#reservations.get(owner)?.until;
      if (until !== undefined && until <= now) this.release(owner);
    }
  }

  /** When the next quarantine expires. */
  get nextDue(): number | undefined {
    return this.#due.next;
  }

  /**
   * Finds one free address of each family that the network has. Undefined: a family has no free
   * address. The addresses stay free until they are reserved.
   */
  next(networkId: string): NetworkAddresses | undefined {
    const rings = this.#networks.get(networkId);
    if (rings === undefined) return undefined;
    const addresses: string[] = [];
    for (const family of [rings.v4, rings.v6]) {
      if (family.length === 0) continue;
      const address = firstOf(family);
      if (address === undefined) return undefined;
      addresses.push(address);
    }
    return { networkId, addresses };
  }

  /** Makes the search for free addresses continue after the addresses in `used`. */
  advance(used: readonly NetworkAddresses[]): void {
    for (const { networkId, addresses } of used)
      for (const ring of this.#ringsOf(networkId)) for (const address of addresses) ring.advance(address);
  }

  /**
   * Returns the error message for a failed `next`. The message has no counts that change, so the
   * allocator stores it only once.
   */
  shortage(networkId: string): string {
    const rings = this.#networks.get(networkId);
    if (rings === undefined) return `network ${networkId} has no subnet yet`;
    const full = [rings.v4, rings.v6].find((family) => family.length > 0 && firstOf(family) === undefined) ?? [];
    const subnets = full.map((ring) => `${ring.subnet} has ${ring.capacity}`).join(', ');
    return `no free address on network ${rings.name} (${subnets}, all in use or freed less than a minute ago): remove tasks, or create a larger network`;
  }

  #reserve(networkId: string, address: string): Reserved | undefined {
    const ring = this.#ringsOf(networkId).find((one) => one.reserve(address));
    return ring === undefined ? undefined : { networkId, ring, address };
  }

  #free(owner: string, { reserved }: Reservation): void {
    for (const { networkId, ring, address } of reserved) if (ring.release(address, owner)) this.#onFree(networkId);
  }

  #ringsOf(networkId: string): readonly Ring[] {
    const rings = this.#networks.get(networkId);
    return rings === undefined ? [] : [...rings.v4, ...rings.v6];
  }
}

function firstOf(rings: readonly Ring[]): string | undefined {
  for (const ring of rings) {
    const address = ring.next();
    if (address !== undefined) return address;
  }
  return undefined;
}
