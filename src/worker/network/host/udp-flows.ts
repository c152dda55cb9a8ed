/**
 * The kernel decides where a UDP flow goes at its first packet, and each further packet renews that
 * decision. So a sender that began before a port was published, or before it got another target,
 * would never reach the service. This deletes the conntrack entries of such flows.
 */
import type { Kernel } from '../kernel/kernel.ts';
import type { PortBinding } from './port-binding.ts';

export interface UdpPort extends PortBinding {
  /** The port's backends, each as `address:port`. */
  readonly targets: readonly string[];
}

interface Flow {
  readonly address: string;
  readonly port: number;
  /** Who answers, as `address:port`: the target of a translation, or else the destination. */
  readonly target: string;
}

/**
 * Finds the UDP flows that lead to the wrong target, and returns the arguments of `conntrack` that
 * delete them. `former`: ports that were published before.
 */
export async function staleFlows(
  kernel: Kernel,
  ports: readonly UdpPort[],
  former: readonly PortBinding[],
): Promise<readonly (readonly string[])[]> {
  const flows = parseFlows(await kernel.read('conntrack', ['-L', '-f', 'ipv4', '-p', 'udp']));
  const stale = flows.filter((flow) => isStale(flow, ports, former));
  if (stale.length === 0) return [];
  // Flows to the same port of other hosts, such as DNS queries, are not ours.
  const listing = await kernel.read('ip', ['-4', '-o', 'address', 'show']);
  const own = new Set([...listing.matchAll(/ inet ([\d.]+)/g)].map(([, address]) => address));
  const isOwn = (address: string) => own.has(address) || (address.startsWith('127.') && address !== '127.0.0.11');
  const deletions = stale
    .filter(({ address }) => isOwn(address))
    .map(({ address, port, target }) => {
      const [from, fromPort] = target.split(':');
      return `-D -p udp --orig-dst ${address} --orig-port-dst ${port} --reply-src ${from} --reply-port-src ${fromPort}`;
    });
  return [...new Set(deletions)].map((words) => words.split(' '));
}

function isStale({ address, port, target }: Flow, ports: readonly UdpPort[], former: readonly PortBinding[]): boolean {
  const takes = (binding: PortBinding) => binding.port === port && (binding.hostIp ?? address) === address;
  const published = ports.filter(takes);
  if (published.length > 0) return !published.some(({ targets }) => targets.includes(target));
  return target !== `${address}:${port}` && former.some(takes);
}

function parseFlows(listing: string): readonly Flow[] {
  const entry = / dst=([\d.]+) sport=\d+ dport=(\d+) .*?src=([\d.]+) dst=[\d.]+ sport=(\d+) /g;
  return [...listing.matchAll(entry)].map(([, address = '', port, from, fromPort]) => ({
    address,
    port: Number(port),
    target: `${from}:${fromPort}`,
  }));
}
