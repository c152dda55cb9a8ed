/**
 * The links of a probe, and the packets that it sends. Pure. design/network.md has the paths that
 * they stand for.
 */

import { type Path, probedPortsMax } from '../../model/messages/doctor.ts';
import { tunnelBytes, usesTunnel } from '../../model/networks/data-path.ts';
import {
  encryptedPort,
  ingressVni,
  type NetworkState,
  type PeerRecord,
  type SelfRecord,
} from '../../model/networks/network.ts';
import { addressAt, canonicalAddress, macOf, parseBlock } from '../../model/values/ip.ts';
import { gatewayAddress, probeLink } from './host/names.ts';
import { fed, settingLines } from './kernel/kernel.ts';
import { sourceOf, type Underlay } from './kernel/read.ts';
import { vxlanIdentity } from './kernel/state.ts';
import { encryptedMtu } from './overlay/encryption.ts';
import { echoPort, type Question } from './probe-programs.ts';

/** The other end of `probeLink`, in the probe's namespace. */
const containerLink = 'eth0';

export interface ProbePlan {
  readonly self: SelfRecord;
  readonly peers: readonly PeerRecord[];
  readonly underlay: Underlay;
  /**
   * Whether the probe also tries the path of encrypted networks. That needs the IPsec policies,
   * without which nothing would guard a device on the encrypted port.
   */
  readonly isEncrypted: boolean;
}

/** The VXLAN id of the probe's devices. No network has this id. */
const probeVni = ingressVni - 1;

/**
 * Where each of a probe's addresses lies in its node's gateway subnet. No container gets the first
 * or the last address, so the host can route those to the probe. The other two addresses exist only
 * on the probes' own VXLAN devices.
 */
const offsets = { ingress: 0n, overlay: 2n, encrypted: 3n, server: -1n } as const;

/**
 * Returns the source address of a node's probe on a path. The address for the role `server` answers
 * the packets of the path `ingress`.
 */
export function addressOf({ gatewaySubnet }: PeerRecord, role: keyof typeof offsets): string {
  const block = parseBlock(gatewaySubnet);
  if (block === undefined) throw new RangeError(`invalid gateway subnet "${gatewaySubnet}"`);
  return addressAt(block, (block.size + offsets[role]) % block.size);
}

export function mtuOf({ underlay }: ProbePlan, path: Path): number {
  return path === 'encrypted' ? encryptedMtu(underlay.innerMtu) : underlay.innerMtu;
}

/**
 * Builds the script that wires the namespace of process `pid`. Everything that the script makes is
 * in that namespace or hangs on a link to it, so the kernel removes it when the process ends.
 */
export function wiringScript(plan: ProbePlan, pid: number): string {
  const { self, peers, underlay } = plan;
  const gateway = gatewayAddress(self.gatewaySubnet);
  const [client, server] = [addressOf(self, 'ingress'), addressOf(self, 'server')];
  const tunnels: readonly Path[] = plan.isEncrypted ? ['overlay', 'encrypted'] : ['overlay'];
  const inside = `nsenter --net=/proc/${pid}/ns/net`;
  const host = [
    `link add ${probeLink} address ${macOf(gateway)} type veth peer name ${containerLink} netns ${pid}`,
    ...tunnels.map((path) => {
      const port = path === 'encrypted' ? encryptedPort(self) : self.dataPathPort;
      const vxlan = vxlanIdentity({ id: probeVni, port, ...sourceOf(underlay) });
      return `link add ${path} netns ${pid} address ${macOf(addressOf(self, path))} mtu ${mtuOf(plan, path)} type ${vxlan}`;
    }),
  ];
  const routes = [
    `addr add ${gateway}/32 dev ${probeLink}`,
    `link set ${probeLink} up`,
    // The routes to the other probes' clients lead nowhere. As with a client on the internet, an
    // answer then finds its way only by the connection's mark.
    ...[server, ...[self, ...peers].map((node) => addressOf(node, 'ingress'))].map(
      (address) => `route add ${address} dev ${probeLink}`,
    ),
  ];
  const own = [
    // Packets to the probe's own addresses leave its namespace too, and come back if the host
    // forwards them.
    ...['rule add pref 1 iif lo lookup main', 'rule add pref 2 lookup local', 'rule delete pref 0'],
    ...[server, client].map((address) => `addr add ${address}/32 dev ${containerLink}`),
    ...['lo', containerLink, ...tunnels].map((link) => `link set ${link} up`),
    `route add default via ${gateway} dev ${containerLink} onlink src ${server}`,
    ...tunnels.flatMap((path) => [
      `addr add ${addressOf(self, path)}/32 dev ${path}`,
      ...peers.flatMap((peer) => [
        `route add ${addressOf(peer, path)} dev ${path} src ${addressOf(self, path)}`,
        `neigh add ${addressOf(peer, path)} dev ${path} lladdr ${macOf(addressOf(peer, path))}`,
      ]),
    ]),
  ];
  const forwarding = tunnels.flatMap((path) =>
    peers.map((peer) => `fdb add ${macOf(addressOf(peer, path))} dev ${path} dst ${canonicalAddress(peer.underlay)}`),
  );
  return `${[
    ...fed(`${inside} sh`, settingLines(ownSettings)),
    ...fed('ip -batch -', host),
    ...settingLines(hostSettings),
    ...fed('ip -batch -', routes),
    ...fed(`${inside} ip -batch -`, own),
    ...fed(`${inside} bridge -batch -`, forwarding),
  ].join('\n')}\n`;
}

/** The settings of the host's end of the link. They are the same as for a container's link. */
const hostSettings = new Map([
  [`ipv4/conf/${probeLink}/rp_filter`, '1'],
  [`ipv4/conf/${probeLink}/route_localnet`, '1'],
  [`ipv6/conf/${probeLink}/disable_ipv6`, '1'],
]);

/** The settings of the probe's namespace, which would otherwise inherit the host's values. */
const ownSettings = new Map([
  ['ipv4/ip_forward', '0'],
  ...['all', 'default'].flatMap((links) => [
    ...['rp_filter', 'accept_redirects', 'arp_filter', 'arp_ignore'].map(
      (name) => [`ipv4/conf/${links}/${name}`, '0'] as const,
    ),
    ...['accept_local', 'route_localnet'].map((name) => [`ipv4/conf/${links}/${name}`, '1'] as const),
    [`ipv6/conf/${links}/disable_ipv6`, '1'] as const,
  ]),
]);

const smallBytes = 100;
/**
 * Packet sizes that fit through common tunnels and clouds. The remedy is based on the largest size
 * that passes.
 */
const usualBytes = [1450, 1410, 1370, 1350, 1300, 1230, 950];
/** The size of the IPv4 and UDP headers together. */
const headerBytes = 28;

/** Returns the test packets for one node and path, keyed by their size, the largest first. */
export function echoQuestions(plan: ProbePlan, path: Path, to: PeerRecord): ReadonlyMap<number, Question> {
  const mtu = mtuOf(plan, path);
  const less = usesTunnel(plan.self.tunnel) ? tunnelBytes(plan.self.underlay) : 0;
  const sizes = {
    overlay: [mtu, ...usualBytes.map((bytes) => bytes - less).filter((bytes) => bytes < mtu), smallBytes],
    encrypted: [mtu],
    ingress: [smallBytes],
  };
  const ends = { from: addressOf(plan.self, path), to: addressOf(to, path === 'ingress' ? 'server' : path) };
  return new Map(sizes[path].map((size) => [size, { ...ends, port: echoPort, hex: '', bytes: size - headerBytes }]));
}

/** The most connections to one port. Each connection reaches the port's next task in turn. */
const connectionsMax = 4;

/**
 * Plans test connections through this node to each published TCP port that has a task on another
 * node.
 */
export function portQuestions(
  self: SelfRecord,
  { services, tasks }: NetworkState,
): ReadonlyMap<number, readonly Question[]> {
  const active = [...tasks.values()].filter((task) => task.active);
  const [from, to] = [addressOf(self, 'ingress'), gatewayAddress(self.gatewaySubnet)];
  const ports = [...services.values()].flatMap(({ id, ports: published }) => {
    const backends = published.length === 0 ? [] : active.filter(({ serviceId }) => serviceId === id);
    if (backends.every(({ nodeId }) => nodeId === self.nodeId)) return [];
    return published
      .filter(({ protocol, source, hostIp }) => protocol === 'tcp' && source !== 'local' && hostIp === undefined)
      .map(({ published: port }) => [port, backends.slice(0, connectionsMax).map(() => ({ from, to, port }))] as const);
  });
  return new Map(ports.slice(0, probedPortsMax));
}
