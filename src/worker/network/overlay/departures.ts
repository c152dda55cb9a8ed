/** Deletes the conntrack entries of endpoints that leave an overlay network. */

import type { NetworkState } from '../../../model/networks/network.ts';
import { withoutPrefix } from '../../../model/values/ip.ts';
import type { Connections } from '../kernel/connections.ts';

/** `leaving`: the endpoint only finishes the connections that it has. `lost`: its node is down. */
type Phase = 'active' | 'leaving' | 'lost';

export class Departures {
  readonly #connections: Connections;
  /** The phases of endpoints by network and address, as of the last change that succeeded. */
  readonly #phases = new Map<string, ReadonlyMap<string, Phase>>();

  constructor(connections: Connections) {
    this.#connections = connections;
  }

  /**
   * Tells `Connections` which endpoints have changed their phase. Call it after `state` was
   * applied. It compares with the last success, so failed syncs lose nothing.
   */
  changed(networkId: string, netns: string, state: NetworkState): void {
    const now = phasesOf(networkId, state);
    for (const [address, phase] of now) if (phase === 'active') this.#connections.returns(address, netns);
    for (const [address, before] of this.#phases.get(networkId) ?? []) {
      const phase = now.get(address);
      if (phase === before || phase === 'active') continue;
      if (phase === undefined) this.#connections.isGone(address, netns);
      else if (phase === 'lost') this.#connections.isLost(address, netns);
      else if (before === 'active') this.#connections.leaves(address, netns);
    }
    this.#phases.set(networkId, now);
  }

  forget(networkId: string): void {
    this.#phases.delete(networkId);
  }
}

function phasesOf(networkId: string, state: NetworkState): ReadonlyMap<string, Phase> {
  const phases = new Map<string, Phase>();
  for (const { attachments, active, nodeId } of state.tasks.values()) {
    const phase = active ? 'active' : inactivePhase(nodeId, state);
    if (phase === undefined) continue;
    const own = attachments.find((attachment) => attachment.networkId === networkId)?.addresses ?? [];
    for (const address of own) phases.set(withoutPrefix(address), phase);
  }
  return phases;
}

/**
 * Returns the phase of an inactive task of the given node. Returns undefined if that node was
 * removed, and so has no record.
 */
function inactivePhase(nodeId: string, { self, peers }: NetworkState): Phase | undefined {
  if (nodeId === self?.nodeId) return 'leaving';
  const peer = peers.get(nodeId);
  if (peer === undefined) return undefined;
  return peer.down === true ? 'lost' : 'leaving';
}
