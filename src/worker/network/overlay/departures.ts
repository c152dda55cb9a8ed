/** Deletes the conntrack entries of endpoints that leave an overlay network. */
import { withoutPrefix } from '../../../model/ip.ts';
import type { NetworkState } from '../../../model/network.ts';
import type { Connections } from '../kernel/connections.ts';

/** `leaving`: it finishes the connections that it has. `lost`: its node is down or was removed. */
type Standing = 'active' | 'leaving' | 'lost';

export class Departures {
  readonly #connections: Connections;
  /** By network and address, as of the last change that succeeded. */
  readonly #standings = new Map<string, ReadonlyMap<string, Standing>>();

  constructor(connections: Connections) {
    this.#connections = connections;
  }

  /**
   * Call after `state` was applied. Diffs against the last success, so failed syncs lose nothing.
   */
  changed(networkId: string, netns: string, state: NetworkState): void {
    const now = standingsOf(networkId, state);
    for (const [address, standing] of now) if (standing === 'active') this.#connections.returns(address, netns);
    for (const [address, before] of this.#standings.get(networkId) ?? []) {
      const standing = now.get(address);
      if (standing === before || standing === 'active') continue;
      if (standing !== 'leaving') this.#connections.isGone(address, netns);
      else if (before === 'active') this.#connections.leaves(address, netns);
    }
    this.#standings.set(networkId, now);
  }

  forget(networkId: string): void {
    this.#standings.delete(networkId);
  }
}

function standingsOf(networkId: string, state: NetworkState): ReadonlyMap<string, Standing> {
  const standings = new Map<string, Standing>();
  for (const { attachments, active, nodeId } of state.tasks.values()) {
    const standing = active ? 'active' : isLost(nodeId, state) ? 'lost' : 'leaving';
    const own = attachments.find((attachment) => attachment.networkId === networkId)?.addresses ?? [];
    for (const address of own) standings.set(withoutPrefix(address), standing);
  }
  return standings;
}

/** A node that was removed has no record. */
function isLost(nodeId: string, { self, peers }: NetworkState): boolean {
  if (nodeId === self?.nodeId) return false;
  const peer = peers.get(nodeId);
  return peer === undefined || peer.down === true;
}
