/**
 * Measures the way to the other nodes: whether the kernel sends VXLAN into the tunnel, and whether
 * the peers answer there. Other programs can break both while all that we wrote is in place.
 */
import { once } from 'node:events';
import { connect } from 'node:net';
import type { Clock } from '../../../lib/clock.ts';
import { defined } from '../../../lib/defined.ts';
import { messageOf } from '../../../lib/errors.ts';
import { isTrial, knockPort, probePort, unheardMax, usesTunnel } from '../../../model/networks/data-path.ts';
import type { NetworkState, PeerRecord, SelfRecord } from '../../../model/networks/network.ts';
import type { NetworkProblem } from '../../../model/objects.ts';
import { canonicalAddress } from '../../../model/values/ip.ts';
import type { Kernel } from '../kernel/kernel.ts';
import type { RouteJson } from '../kernel/read.ts';
import { tunnelLink } from '../kernel/tunnel-link.ts';
import type { Reach } from '../network-driver.ts';
import { type Detour, detourProblem } from './detour.ts';
import { type Handshakes, staleOf, withLatest } from './handshakes.ts';
import { othersOf } from './plan.ts';
import { readEarlyRules } from './rules.ts';
import { wg } from './wg.ts';

export interface Ends {
  readonly self: SelfRecord;
  readonly state: NetworkState;
  /** False: the node is behind NAT, and routing chooses the source. */
  readonly isLocal: boolean;
}

export interface Measured {
  /** The ids of the nodes without a recent handshake. */
  readonly stale: readonly string[];
  readonly detour?: NetworkProblem;
}

const mainTable = '254';
/** A port of the range from which VXLAN sends. */
const ephemeralPort = 50_000;
const knockLimitMs = 1_500;

export class TunnelPath {
  readonly #kernel: Kernel;
  readonly #clock: Clock;
  #handshakes: Handshakes = new Map();

  constructor(kernel: Kernel, clock: Clock) {
    this.#kernel = kernel;
    this.#clock = clock;
  }

  forget(): void {
    this.#handshakes = new Map();
  }

  async measure(ends: Ends): Promise<Measured> {
    const [latest, detour] = await Promise.all([this.#latestHandshakes(ends), this.#detour(ends)]);
    const monotonic = this.#clock.monotonic();
    this.#handshakes = withLatest(this.#handshakes, latest, { now: this.#clock.now(), monotonic });
    const problem = detour && detourProblem(detour, await readEarlyRules(this.#kernel, ends.self));
    return { stale: staleOf(this.#handshakes, monotonic).slice(0, unheardMax), ...defined({ detour: problem }) };
  }

  /** Finds out what passes the tunnel, by knocking at the peers that have made a handshake. */
  async reach(ends: Ends): Promise<Reach> {
    const latest = await this.#latestHandshakes(ends);
    const greeted = peersUp(ends).filter(({ nodeId }) => (latest.get(nodeId) ?? 0) > 0);
    if (greeted.length === 0) return 'nothing';
    const answers = await Promise.all(greeted.slice(0, unheardMax).map((peer) => knock(ends.self, peer)));
    return answers.includes(true) ? 'traffic' : 'handshake';
  }

  async #latestHandshakes(ends: Ends): Promise<ReadonlyMap<string, number>> {
    const peers = peersUp(ends);
    if (peers.length === 0) return new Map();
    const text = await wg(this.#kernel, ['show', tunnelLink(ends.self.nodeId), 'latest-handshakes']);
    const byKey = new Map([...text.matchAll(/^(\S+)\t(\d+)$/gm)].map(([, key, atS]) => [key, Number(atS)]));
    return new Map(peers.map(({ nodeId, tunnelKey }) => [nodeId, byKey.get(tunnelKey) ?? 0]));
  }

  async #detour(ends: Ends): Promise<Detour | undefined> {
    const { self, isLocal } = ends;
    const { tunnel: order, dataPathPort, nodeId, underlay } = self;
    const addresses = peersUp(ends).map((peer) => canonicalAddress(peer.underlay));
    if (order === undefined || !(usesTunnel(order) || isTrial(order)) || addresses.length === 0) return undefined;
    const from = isLocal ? `from ${canonicalAddress(underlay)} ` : '';
    const packet = `${from}ipproto 17 sport ${usesTunnel(order) ? ephemeralPort : probePort} dport ${dataPathPort}`;
    const lines = addresses.map((address) => `route get ${address} ${packet}\n`).join('');
    try {
      const answers = (await this.#kernel.read('ip', ['-j', '-N', '-batch', '-'], lines)).trim().split('\n');
      const routes = answers.flatMap((line) => JSON.parse(line) as readonly RouteJson[]);
      const other = routes.find(({ dev }) => dev !== tunnelLink(nodeId));
      return other && { address: other.dst, table: `${other.table ?? mainTable}` };
    } catch (error) {
      const address = addresses[Number(/Command failed -:(\d+)/.exec(messageOf(error))?.[1]) - 1];
      if (address === undefined) throw error;
      return { address, table: undefined };
    }
  }
}

/** Lists the peers that should answer through the tunnel. */
export function peersUp({ self, state }: Pick<Ends, 'self' | 'state'>): readonly PeerRecord[] {
  return othersOf(self, state).filter(({ down, tunnelKey }) => down !== true && tunnelKey !== undefined);
}

/**
 * Whether a peer answers a TCP connection, which its kernel should refuse. Both packets travel as
 * VXLAN, as all traffic does.
 */
async function knock(self: SelfRecord, peer: PeerRecord): Promise<boolean> {
  const socket = connect({ host: peer.ingressAddress, port: knockPort, localAddress: self.ingressAddress });
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(knockLimitMs) });
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ECONNREFUSED';
  } finally {
    socket.destroy();
  }
}
