/**
 * The subnets and VXLAN ids of all networks. The id of a removed network is quarantined, because
 * nodes may still have its link.
 */
import { DueQueue } from '../../lib/due.ts';
import { ingressVni, quarantineMs } from '../../model/networks/network.ts';
import type { NetworkAllocation } from '../../model/objects.ts';
import { parseBlock } from '../../model/values/ip.ts';
import { vxlanIdMax } from '../../model/values/network-options.ts';
import { Numbers } from './numbers.ts';
import { SubnetPool } from './subnet-pool.ts';

export class NetworkPool {
  readonly subnets = new SubnetPool();
  readonly #vnis = new Numbers(ingressVni + 1, vxlanIdMax + 1);
  readonly #allocations = new Map<string, NetworkAllocation>();
  readonly #quarantine = new DueQueue<number>();

  /**
   * Reserves the network's subnets and VXLAN id. A second call does nothing, because a network's
   * allocation never changes.
   */
  reserve(networkId: string, allocation: NetworkAllocation): void {
    if (this.#allocations.has(networkId)) return;
    this.#allocations.set(networkId, allocation);
    if (allocation.vni !== 0) this.#vnis.reserve(allocation.vni);
    for (const { subnet } of allocation.subnets) {
      const block = parseBlock(subnet);
      if (block !== undefined) this.subnets.add(networkId, block);
    }
  }

  /** Releases the allocation at once, without quarantine. */
  release(networkId: string): void {
    const allocation = this.#allocations.get(networkId);
    if (allocation === undefined) return;
    this.#allocations.delete(networkId);
    this.subnets.remove(networkId);
    if (allocation.vni !== 0) this.#vnis.release(allocation.vni);
  }

  remove(networkId: string, now: number): void {
    const vni = this.#allocations.get(networkId)?.vni ?? 0;
    if (vni !== 0) {
      this.#vnis.reserve(vni);
      this.#quarantine.add(now + quarantineMs, vni);
    }
    this.release(networkId);
  }

  /** Releases the ids whose quarantine has expired. Returns whether there were any. */
  expire(now: number): boolean {
    const due = this.#quarantine.take(now);
    for (const vni of due) this.#vnis.release(vni);
    return due.length > 0;
  }

  /** When the next quarantine expires. */
  get nextDue(): number | undefined {
    return this.#quarantine.next;
  }

  isVniTaken(vni: number): boolean {
    return vni === ingressVni || this.#vnis.has(vni);
  }

  nextVni(): number | undefined {
    return this.#vnis.next();
  }
}
