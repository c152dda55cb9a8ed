/**
 * A host's networks in memory: the applied state and the containers' attachments. Outlives agents.
 */
import { type Clock, sleep } from '../../lib/clock.ts';
import { defined, nonEmpty } from '../../lib/defined.ts';
import { ClusterError } from '../../lib/errors.ts';
import { between, type Random } from '../../lib/random.ts';
import { Signal } from '../../lib/signal.ts';
import type { AssignedTask } from '../../model/messages/assignment.ts';
import { isTrial, type TunnelReport, unheardMax } from '../../model/networks/data-path.ts';
import { emptyNetworkState, hasIngressPorts, type NetworkState } from '../../model/networks/network.ts';
import type { NetworkAddresses, NetworkProblem } from '../../model/objects.ts';
import { addressAt, contains, parseBlock, withoutPrefix } from '../../model/values/ip.ts';
import type { NetworkStateDriver, NodeTunnel } from '../network/network-driver.ts';

export interface MemoryNetworksOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** Minimum and maximum time to apply a state, ms. */
  readonly applyMs: readonly [number, number];
}

interface Attached {
  readonly attachments: readonly NetworkAddresses[];
  readonly gateway: string | undefined;
}

export class MemoryNetworks implements NetworkStateDriver {
  readonly #options: MemoryNetworksOptions;
  readonly #changed = new Signal();
  readonly #attached = new Map<string, Attached>();
  #state: NetworkState = emptyNetworkState;
  #problems: readonly NetworkProblem[] = [];
  #handle: (problems: readonly NetworkProblem[]) => void = () => {};
  #stale: readonly string[] = [];
  #calls = 0;
  #applied = 0;
  /**
   * For the simulator: whether test packets of this node arrive, and why the host has no tunnel.
   */
  hears: (nodeId: string) => boolean = () => true;
  tunnelFault: string | undefined;
  readonly tunnel: NodeTunnel = { report: () => this.#tunnelReport(), reach: async () => 'traffic' };

  constructor(options: MemoryNetworksOptions) {
    this.#options = options;
  }

  async apply(state: NetworkState): Promise<readonly NetworkProblem[]> {
    const call = ++this.#calls;
    const { clock, random, applyMs } = this.#options;
    await sleep(clock, between(random, ...applyMs));
    if (call > this.#applied) {
      this.#applied = call;
      this.#state = state;
      this.#changed.notify();
    }
    return this.#problems;
  }

  onProblems(handle: (problems: readonly NetworkProblem[]) => void): void {
    this.#handle = handle;
  }

  async destroy(): Promise<void> {}

  // Controls for tests and the simulator.

  /** The applied state. */
  get state(): NetworkState {
    return this.#state;
  }

  get attached(): ReadonlyMap<string, Attached> {
    return this.#attached;
  }

  /** Injects problems and notifies the agent at once. */
  setProblems(problems: readonly NetworkProblem[]): void {
    this.#problems = problems;
    this.#handle(problems);
  }

  /** Lets the handshakes with these nodes be overdue, and notifies the agent at once. */
  setStale(nodeIds: readonly string[]): void {
    this.#stale = nodeIds;
    this.#handle(this.#problems);
  }

  // Container operations.

  /** Waits for the networks, as the real driver does. Rejects inconsistent attachments. */
  async attach(task: AssignedTask, signal: AbortSignal): Promise<void> {
    const { attachments = [], id, endpoint } = task;
    const needsSubnet = attachments.length > 0 || hasIngressPorts(endpoint);
    const ready = () =>
      (!needsSubnet || this.#state.self !== undefined) &&
      attachments.every(({ networkId }) => this.#state.networks.has(networkId));
    await this.#changed.until(ready, signal);
    if (this.#attached.has(id)) return;
    for (const { networkId, addresses } of attachments)
      for (const address of addresses) this.#check(networkId, withoutPrefix(address));
    this.#attached.set(id, { attachments, gateway: this.#freeGateway() });
  }

  gatewayOf(taskId: string): string | undefined {
    return this.#attached.get(taskId)?.gateway;
  }

  detach(taskId: string): void {
    this.#attached.delete(taskId);
  }

  /**
   * Returns the report of the simulated tunnel. As with WireGuard, nothing comes through the tunnel
   * from a node whose key is not known.
   */
  #tunnelReport(): TunnelReport | undefined {
    const { self, peers } = this.#state;
    if (self?.tunnel === undefined) return undefined;
    const { step, turn, wanted } = self.tunnel;
    const key = Buffer.alloc(32, self.nodeId.padEnd(32)).toString('base64');
    const obstacle = wanted === 'encrypted' ? this.tunnelFault : undefined;
    const unheard = [...(isTrial(self.tunnel) ? peers.values() : [])]
      .filter(({ nodeId, tunnelKey }) => !this.hears(nodeId) || (wanted === 'encrypted' && tunnelKey === undefined))
      .map(({ nodeId }) => nodeId)
      .slice(0, unheardMax);
    return { step, turn, key, ...defined({ obstacle }), ...nonEmpty({ unheard }), stale: this.#stale };
  }

  #check(networkId: string, address: string): void {
    const subnets = this.#state.networks.get(networkId)?.subnets ?? [];
    const inside = subnets.some(({ subnet }) => {
      const block = parseBlock(subnet);
      return block !== undefined && contains(block, address);
    });
    if (!inside) throw new ClusterError('internal', `${address} is not an address of network ${networkId}`);
  }

  #freeGateway(): string | undefined {
    const block = parseBlock(this.#state.self?.gatewaySubnet ?? '');
    if (block === undefined) return undefined;
    const taken = new Set([...this.#attached.values()].map(({ gateway }) => gateway));
    for (let offset = 2n; offset < block.size - 1n; offset++) {
      const address = addressAt(block, offset);
      if (!taken.has(address)) return address;
    }
    throw new ClusterError('exhausted', 'no gateway address is left on this node');
  }
}
