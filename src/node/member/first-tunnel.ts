/** A new member of an encrypted cluster proves its tunnel before it gets a task. */

import { ClusterError } from '../../lib/errors.ts';
import { pollUntil } from '../../lib/poll.ts';
import { tunnelPort } from '../../model/networks/data-path.ts';
import type { AppliedNetworks } from '../../worker/agent/node-networks.ts';
import type { NodeTunnel } from '../../worker/network/network-driver.ts';
import { type Waiting, waitUntil } from './wait.ts';

const setUpLimitMs = 120_000;
/** WireGuard repeats a handshake every five seconds, and the others first have to learn the key. */
const handshakeLimitMs = 20_000;
const lookMs = 100;

interface Proof extends Waiting {
  readonly networks: () => AppliedNetworks | undefined;
  /** The node creates the cluster, so its user can still choose a plain data path. */
  readonly isFounder?: boolean;
}

/**
 * Waits until traffic passes through the tunnel. Traffic with one peer is enough, because a node
 * that has died unnoticed must not keep new nodes out. Errors: `failed_precondition`; `deadline` if
 * no network records arrive.
 */
export async function proveTunnel(
  tunnel: NodeTunnel,
  { networks, isFounder = false, ...waiting }: Proof,
): Promise<void> {
  const { clock, ended } = waiting;
  if (!(await waitUntil(waiting, setUpLimitMs, () => networks()?.state.self !== undefined)))
    throw new ClusterError('deadline', "this node has not set up its tunnel in time: see the daemon's log");
  let failure: string | undefined;
  await pollUntil(clock, { limitMs: handshakeLimitMs, everyMs: lookMs }, async () => {
    failure = await checkTraffic(tunnel, networks());
    // Waiting does not end an obstacle.
    return failure === undefined || tunnel.report()?.obstacle !== undefined || ended.aborted;
  });
  if (failure === undefined) return;
  const way = isFounder ? '. To send the traffic between containers in clear, add "--data-path plain"' : '';
  throw new ClusterError('failed_precondition', `this node cannot be part of an encrypted data path: ${failure}${way}`);
}

/** Says why the tunnel is not proven yet. */
async function checkTraffic(tunnel: NodeTunnel, networks: AppliedNetworks | undefined): Promise<string | undefined> {
  const { self, peers = [] } = networks?.state ?? {};
  if (self?.tunnel?.wanted !== 'encrypted') return undefined; // the cluster no longer wants encryption
  const obstacle = tunnel.report()?.obstacle;
  if (obstacle !== undefined) return obstacle;
  const others = [...peers.values()].filter(
    ({ down, tunnelKey, underlay }) => down !== true && tunnelKey !== undefined && underlay !== self.underlay,
  );
  const reach = others.length === 0 ? undefined : await tunnel.reach();
  if (reach === undefined || reach === 'traffic') return undefined;
  if (reach === 'handshake')
    return (
      networks?.problems.find(({ kind }) => kind === 'tunnel')?.message ??
      `other nodes answer its handshake, but no packet passes the tunnel: run "tscluster doctor" on a manager, and let the firewall of this host pass udp/${self.dataPathPort} on the links tscw*`
    );
  return `no other node answers through the tunnel: open udp/${tunnelPort} between ${self.underlay} and the nodes, such as ${others[0]?.underlay}, also in your provider's firewall`;
}
