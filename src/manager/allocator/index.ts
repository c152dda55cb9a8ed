/**
 * The allocator: the leader loop that allocates subnets and VXLAN ids to networks, virtual IPs and
 * published ports to services, addresses to tasks, and a subnet to each node. Nothing else writes
 * these. The control API only records the addresses that removed objects leave behind.
 *
 * - An address has one owner. Once released, it is quarantined for `quarantineMs`.
 * - A failed allocation is recorded on its object, and retried when resources are released.
 * - The work is per change, without polling. Nothing allocated is taken back.
 * - The pools are in memory, and are built from the store alone.
 */
import type { LeaderLoop } from '../store/port.ts';
import { AllocatorLoop, type AllocatorOptions } from './loop.ts';

export function createAllocator(options: AllocatorOptions): LeaderLoop {
  return new AllocatorLoop(options);
}
