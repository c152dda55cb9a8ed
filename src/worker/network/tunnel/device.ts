/** The WireGuard device: its link, its address and route, its key and its peers. */
import { ClusterError, messageOf } from '../../../lib/errors.ts';
import { tunnelPort } from '../../../model/networks/data-path.ts';
import type { NetworkState, SelfRecord } from '../../../model/networks/network.ts';
import { canonicalAddress, withoutPrefix } from '../../../model/values/ip.ts';
import { findProgram, notInstalled } from '../../system/programs.ts';
import { batch, type Kernel, writeSettings } from '../kernel/kernel.ts';
import { routeProtocol } from '../kernel/names.ts';
import { readLinks, readList } from '../kernel/read.ts';
import { isTunnelLink, tunnelLink } from '../kernel/tunnel-link.ts';
import { deleteLinks } from '../kernel/write.ts';
import type { KeyPair } from './key.ts';
import { type Peers, peerSections, peersOf, tunnelTable } from './plan.ts';
import { wg } from './wg.ts';

export class TunnelDevice {
  readonly #kernel: Kernel;
  /** Undefined: the kernel has to be read. */
  #observed: { readonly name: string; readonly peers: Peers } | undefined;

  constructor(kernel: Kernel) {
    this.#kernel = kernel;
  }

  get isKnown(): boolean {
    return this.#observed !== undefined;
  }

  forget(): void {
    this.#observed = undefined;
  }

  /** Creates or repairs the device, except for its peers. A device that is right is not touched. */
  async bring(self: SelfRecord, pair: KeyPair, mtu: number): Promise<void> {
    if (findProgram('wg') === undefined) throw new ClusterError('failed_precondition', notInstalled('wg'));
    const name = tunnelLink(self.nodeId);
    await this.#bringLink(name, canonicalAddress(self.underlay), mtu);
    const [[, key, port] = [], ...peers] = await this.#dump(name);
    if (key !== pair.key || port !== `${tunnelPort}`)
      await this.#configure(name, ['[Interface]', `PrivateKey = ${pair.secret}`, `ListenPort = ${tunnelPort}`]).catch(
        (error: unknown) => Promise.reject(/in use/.test(messageOf(error)) ? portTaken(error) : error),
      );
    this.#observed = { name, peers: new Map(peers.map(([peer = '', , , allowed = '']) => [peer, addressOf(allowed)])) };
  }

  async writePeers(self: SelfRecord, state: NetworkState): Promise<void> {
    const observed = this.#observed;
    if (observed === undefined) return;
    const { name, peers: present } = observed;
    const peers = peersOf(self, state, present);
    this.#observed = undefined;
    await this.#configure(name, peerSections(peers, present));
    const gone = [...present.keys()].filter((key) => !peers.has(key));
    if (gone.length > 0) await wg(this.#kernel, ['set', name, ...gone.flatMap((key) => ['peer', key, 'remove'])]);
    this.#observed = { name, peers };
  }

  /** Deletes the device. That also ends `wireguard-go`. */
  async remove(): Promise<void> {
    this.forget();
    const links = await readLinks(this.#kernel, undefined);
    await deleteLinks(this.#kernel, undefined, links.map(({ ifname }) => ifname).filter(isTunnelLink));
  }

  /**
   * Creates or repairs the link, with its address and route. The link gets the node's data path
   * address. Behind NAT that gives VXLAN the source which peers expect, and `rp_filter` drops what
   * arrives on a device without any address.
   */
  async #bringLink(name: string, address: string, mtu: number): Promise<void> {
    const kernel = this.#kernel;
    const links = (await readLinks(kernel, undefined)).filter(({ ifname }) => isTunnelLink(ifname));
    const link = links.find(({ ifname }) => ifname === name);
    await deleteLinks(
      kernel,
      undefined,
      links.flatMap(({ ifname }) => (ifname === name ? [] : ifname)),
    );
    if (link === undefined) await this.#add(name);
    const isIpv6 = address.includes(':');
    const settings = [
      [`ipv4/conf/${name}/rp_filter`, '2'],
      [`ipv6/conf/${name}/disable_ipv6`, isIpv6 ? '0' : '1'],
    ] as const;
    await writeSettings(kernel, new Map(settings));
    const held = (link?.addr_info ?? []).filter(({ scope }) => `${scope}` === '0');
    await batch(kernel, undefined, 'ip', [
      ...(link?.mtu === mtu && link.flags.includes('UP') ? [] : [`link set ${name} mtu ${mtu} up`]),
      ...(held.some(({ local }) => local === address)
        ? []
        : [`addr add ${address} dev ${name}${isIpv6 ? ' nodad' : ''}`]),
      ...held.flatMap(({ local, prefixlen }) =>
        local === address ? [] : `addr delete ${local}/${prefixlen} dev ${name}`,
      ),
    ]);
    const [family, table] = [isIpv6 ? '-6' : '-4', ['table', `${tunnelTable}`]];
    // Listing fails before the table's first route, because the kernel has no such table until
    // then.
    const routes = await readList(kernel, undefined, 'ip', [family, 'route', 'show', ...table, 'dev', name]).catch(
      () => [],
    );
    if (routes.length === 0)
      await kernel.change('ip', [family, 'route', 'replace', 'default', 'dev', name, ...table, 'proto', routeProtocol]);
  }

  async #add(name: string): Promise<void> {
    try {
      await this.#kernel.change('ip', ['link', 'add', name, 'type', 'wireguard']);
    } catch (cause) {
      if (!/Unknown device type|not supported/.test(messageOf(cause))) throw cause;
      if (findProgram('wireguard-go') === undefined) throw noModule(cause);
      // `wireguard-go` outlives the daemon and its shells. With a log level it would keep the
      // shell's output open.
      await this.#kernel.change('setsid', ['env', 'LOG_LEVEL=', 'wireguard-go', name]);
    }
  }

  /**
   * Reads the rows of `wg show dump`. The first row describes the device, and the others its peers.
   */
  async #dump(name: string): Promise<readonly (readonly string[])[]> {
    const text = await wg(this.#kernel, ['show', name, 'dump']);
    return text.split('\n').flatMap((line) => (line === '' ? [] : [line.split('\t')]));
  }

  async #configure(name: string, lines: readonly string[]): Promise<void> {
    if (lines.length > 0) await wg(this.#kernel, ['addconf', name, '/dev/stdin'], `${lines.join('\n')}\n`);
  }
}

/**
 * Returns the address in a peer's allowed IPs. Returns an empty text unless they are exactly one
 * address, so that such a peer is written again.
 */
function addressOf(allowed: string): string {
  return /^[^,]+\/(32|128)$/.test(allowed) ? withoutPrefix(allowed) : '';
}

function noModule(cause: unknown): ClusterError {
  const message =
    'its kernel has no WireGuard: use one with the module "wireguard", or install the slower wireguard-go';
  return new ClusterError('failed_precondition', message, { cause });
}

function portTaken(cause: unknown): ClusterError {
  const message = `another program or a published port has udp/${tunnelPort}: free it ("ss -ulpn" names the program)`;
  return new ClusterError('failed_precondition', message, { cause });
}
