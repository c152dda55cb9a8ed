/**
 * Finds another program's VXLAN traffic, which a new node would cut off. The rules that guard our
 * ports cannot tell that traffic from ours, since Swarm even uses the same ids. `install` makes
 * this check before a daemon exists. Pure.
 */
import { encryptedPort } from './network.ts';

/** The file in the data directory that has the data path port of the host's last cluster. */
export const usedPortFile = 'data-path-port';

/**
 * A shell script that lists the UDP ports in use. It needs `$data`, the data directory, and
 * `$prefix`, the prefix of our namespaces. Swarm's links are in namespaces of their own, so only
 * their socket shows, and no process owns that socket.
 */
export const vxlanScript = `{
sed -n 's/^ *[0-9]*: 00*:\\([0-9A-F]*\\) .*/bound 0x\\1/p' /proc/net/udp /proc/net/udp6
echo "used $(cat "$data/${usedPortFile}")"
{
  ip -d link show ing0
  for path in "/run/netns/$prefix-net-"*; do ip -n "\${path##*/}" -d link show type vxlan; done
} | sed -n 's/.* dstport \\([0-9]*\\) .*/leftover \\1/p'
} 2>/dev/null`;

/**
 * Reads from the output of `vxlanScript` the UDP ports that are open on all addresses, as VXLAN's
 * are, and have not been ours.
 */
export function parseForeignPorts(output: string): readonly number[] {
  const rows = output.split('\n').map((line) => line.split(' '));
  const read = (key: string) => rows.filter(([first]) => first === key).map(([, port]) => Number(port));
  const used = read('used').flatMap((dataPathPort) => [dataPathPort, encryptedPort({ dataPathPort })]);
  const ours = new Set([...used, ...read('leftover')]);
  return read('bound').filter((port) => !ours.has(port));
}

export interface VxlanUse {
  readonly dataPathPort: number;
  /** The tunnel guards the port of encrypted networks from the start. */
  readonly isEncrypted: boolean;
}

/** Returns why a host with these foreign ports should not become a node, or undefined if it may. */
export function findVxlanObstacle(foreign: readonly number[], use: VxlanUse): string | undefined {
  const port = foreign.find((one) => one === use.dataPathPort || (use.isEncrypted && one === encryptedPort(use)));
  if (port === undefined) return undefined;
  return `another program on this host uses udp/${port}, as Docker Swarm does for VXLAN, and a node would cut that traffic: stop that program ("docker swarm leave"), or create the cluster with another --data-path-port${use.isEncrypted ? ' and --data-path encrypted' : ''}. To cut it and go on, add --take-data-path-port`;
}
