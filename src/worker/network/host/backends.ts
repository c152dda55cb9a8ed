/**
 * Tracks the backends of published ports, and deletes the conntrack entries that lead elsewhere.
 */

import type { PeerRecord, SelfRecord } from '../../../model/networks/network.ts';
import { contains, parseBlock } from '../../../model/values/ip.ts';
import type { Connections } from '../kernel/connections.ts';
import type { TableView } from '../kernel/table.ts';
import type { HostTable } from './nftables.ts';
import { bindingKey } from './port-binding.ts';
import { staleFlows, type UdpPort } from './udp-flows.ts';

export class Backends {
  readonly #connections: Connections;
  /** Current backends, plus former local ones whose container still exists. */
  readonly #used = new Set<string>();
  #udpPorts: readonly UdpPort[] = [];
  /** The UDP ports that were published since the flows were last compared, by `bindingKey`. */
  readonly #former = new Map<string, UdpPort>();

  constructor(connections: Connections) {
    this.#connections = connections;
  }

  /**
   * Tells `Connections` which addresses have become backends and which no longer are. Call it after
   * writing the table.
   */
  changed(
    before: TableView | undefined,
    { backends: now, silent }: HostTable,
    self: SelfRecord,
    peers: Iterable<PeerRecord>,
  ): void {
    // A node that was removed has no record, so an address on none of these nodes is gone.
    const nodes = [self, ...peers];
    const blocks = nodes.map(({ gatewaySubnet }) => parseBlock(gatewaySubnet));
    for (const address of now) {
      this.#used.add(address);
      this.#connections.returns(address);
    }
    const wasSilent = new Set(before?.sets.get('silent')?.keys());
    for (const address of [...targetsOf(before), ...wasSilent]) {
      if (now.has(address) || (wasSilent.has(address) && silent.has(address))) continue;
      const node = blocks.findIndex((block) => block !== undefined && contains(block, address));
      if (node !== 0) this.#used.delete(address);
      if (node < 0) this.#connections.isGone(address);
      else if (wasSilent.has(address)) this.#connections.goesSoon(address);
      else this.#connections.leaves(address);
    }
  }

  /**
   * Schedules the deletion of stale UDP flows, if the published UDP ports have changed or their
   * rules were missing. Call it after writing the table.
   */
  published(before: TableView | undefined, udpPorts: readonly UdpPort[]): void {
    // Another program may have removed the rules for a while.
    const hadRules = (before?.rules.get('published') ?? 0) > 0 || udpPorts.length === 0;
    if (hadRules && JSON.stringify(udpPorts) === JSON.stringify(this.#udpPorts)) return;
    for (const port of this.#udpPorts) this.#former.set(bindingKey(port), port);
    this.#udpPorts = udpPorts;
    this.#connections.sweep((kernel) => {
      const former = [...this.#former.values()];
      this.#former.clear();
      return staleFlows(kernel, this.#udpPorts, former);
    });
  }

  /**
   * Asks for the deletion of the conntrack entries of a former backend, whose container is gone.
   */
  removed(address: string): void {
    if (this.#used.delete(address)) this.#connections.isGone(address);
  }
}

function targetsOf(table: TableView | undefined): ReadonlySet<string> {
  const hostPorts = ['host_ports', 'host_ports_ip'].flatMap((map) => [...(table?.sets.get(map)?.values() ?? [])]);
  return new Set([...hostPorts.map((target) => target.split(' . ')[0] ?? ''), ...(table?.targets ?? [])]);
}
