/**
 * The gateway subnet and the ingress address of each node. A node keeps both as long as it is in
 * the cluster. They are quarantined after its removal, because it may still run, cut off from the
 * managers, with containers that use them.
 */
import { DueQueue } from '../../lib/due.ts';
import type { ClusterNetwork, NodeNetwork } from '../../model/objects.ts';
import { addressAt, type Block, formatBlock, parseAddress, parseBlock } from '../../model/values/ip.ts';
import { Numbers } from './numbers.ts';

/** Prefix length of a node's gateway subnet. */
const gatewayPrefix = 24;
const subnetSize = 2n ** BigInt(32 - gatewayPrefix);

interface Reservation {
  readonly subnet: number | undefined;
  readonly address: number | undefined;
  /** Expiry time. Absent: the reservation does not expire. */
  readonly until?: number;
}

export class NodeNetworkPool {
  readonly #pools: readonly Block[];
  readonly #ingress: Block | undefined;
  readonly #network: ClusterNetwork;
  readonly #subnets: Numbers;
  readonly #addresses: Numbers;
  readonly #reservations = new Map<string, Reservation>();
  readonly #due = new DueQueue<string>();

  constructor(network: ClusterNetwork) {
    this.#network = network;
    this.#pools = network.gatewayPools.map(parseBlock).filter((block) => block !== undefined);
    this.#ingress = parseBlock(network.ingressPool);
    this.#subnets = new Numbers(
      0,
      this.#pools.reduce((sum, pool) => sum + subnetsOf(pool), 0),
    );
    // Excludes the network and broadcast addresses.
    this.#addresses = new Numbers(1, Number(this.#ingress?.size ?? 0n) - 1);
  }

  /** Reserves the subnet and the address for `owner`, in place of the owner's old reservation. */
  reserve(owner: string, { gatewaySubnet, ingressAddress }: NodeNetwork, until?: number): void {
    const numbers = { subnet: this.#subnetNumber(gatewaySubnet), address: this.#addressNumber(ingressAddress) };
    const reservation: Reservation = until === undefined ? numbers : { ...numbers, until };
    if (reservation.subnet !== undefined) this.#subnets.reserve(reservation.subnet);
    if (reservation.address !== undefined) this.#addresses.reserve(reservation.address);
    this.release(owner);
    this.#reservations.set(owner, reservation);
    if (until !== undefined) this.#due.add(until, owner);
  }

  /** Releases the reservations whose quarantine has expired. Returns whether there were any. */
  expire(now: number): boolean {
    let isFreed = false;
    for (const owner of this.#due.take(now)) {
      const until = this.#reservations.get(owner)?.until;
      if (until === undefined || until > now) continue; // the reservation was replaced
      this.release(owner);
      isFreed = true;
    }
    return isFreed;
  }

  /** When the next quarantine expires. */
  get nextDue(): number | undefined {
    return this.#due.next;
  }

  release(owner: string): void {
    const reservation = this.#reservations.get(owner);
    if (reservation === undefined) return;
    this.#reservations.delete(owner);
    if (reservation.subnet !== undefined) this.#subnets.release(reservation.subnet);
    if (reservation.address !== undefined) this.#addresses.release(reservation.address);
  }

  /** Returns the next free subnet and address, or a message that says which of them has run out. */
  next(): NodeNetwork | string {
    const subnet = this.#subnets.next();
    const address = this.#addresses.next();
    const { gatewayPools, ingressPool } = this.#network;
    if (subnet === undefined) {
      return `no free gateway subnet for this node: every /${gatewayPrefix} of ${gatewayPools.join(', ')} belongs to a node, or did a minute ago; remove nodes that are gone`;
    }
    if (address === undefined || this.#ingress === undefined) {
      return `no free address for this node on the network for published ports: all of ${ingressPool} are in use, or were a minute ago; remove nodes that are gone`;
    }
    return { gatewaySubnet: this.#subnetAt(subnet), ingressAddress: addressAt(this.#ingress, BigInt(address)) };
  }

  #subnetAt(number: number): string {
    let rest = number;
    for (const pool of this.#pools) {
      const count = subnetsOf(pool);
      if (rest < count) {
        const base = pool.base + BigInt(rest) * subnetSize;
        return formatBlock({ family: 4, base, prefix: gatewayPrefix, size: subnetSize });
      }
      rest -= count;
    }
    throw new Error(`no gateway subnet number ${number}`);
  }

  #subnetNumber(subnet: string): number | undefined {
    const base = parseBlock(subnet)?.base;
    let before = 0;
    for (const pool of this.#pools) {
      if (base !== undefined && base >= pool.base && base < pool.base + pool.size)
        return before + Number((base - pool.base) / subnetSize);
      before += subnetsOf(pool);
    }
    return undefined;
  }

  #addressNumber(address: string): number | undefined {
    const value = parseAddress(address)?.value;
    if (value === undefined || this.#ingress === undefined) return undefined;
    const distance = value - this.#ingress.base;
    return distance >= 0n && distance < this.#ingress.size ? Number(distance) : undefined;
  }
}

function subnetsOf(pool: Block): number {
  return pool.family === 4 ? Number(pool.size / subnetSize) : 0;
}
