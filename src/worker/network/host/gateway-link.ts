/**
 * A container's gateway link: a pair of veth devices with /32 addresses at both ends and no bridge,
 * so that a container cannot forge its address, and all its traffic passes the host's rules.
 */
import { existsSync } from 'node:fs';
import type { NetworkState } from '../../../model/networks/network.ts';
import { macOf } from '../../../model/values/ip.ts';
import { fed, type Kernel, type Settings, settingLines } from '../kernel/kernel.ts';
import { hash8 } from '../kernel/names.ts';
import { isVacant, netnsPath } from '../kernel/netns.ts';
import { addressEntry, changesOf, emptyNamespace, type NamespaceState, routeEntry } from '../kernel/state.ts';
import { deleteLinks } from '../kernel/write.ts';
import { type Failures, failuresOf, type SandboxRecord } from '../parts.ts';
import { linkName } from './names.ts';

export interface GatewayLink {
  readonly taskId: string;
  readonly name: string;
  /** The container's namespace, and the link's name there. */
  readonly netns: string;
  readonly device: string;
  readonly address: string;
  readonly gateway: string;
  /** The container has no egress: all of its networks are internal. */
  readonly internal: boolean;
  /** A hash of the link's configuration. It is set last, so a link without it is incomplete. */
  readonly alias: string;
}

/** Describes the sandbox's gateway link. Returns undefined for a sandbox without a gateway. */
export function gatewayLink(
  sandbox: SandboxRecord,
  gateway: string,
  internal: ReadonlySet<string>,
): GatewayLink | undefined {
  const { taskId, netns, gateway: address } = sandbox;
  if (sandbox.mode !== 'own' || address === undefined) return undefined;
  const alias = `tsc:${hash8([netns, address, gateway].join(' '))}`;
  const device = getDevice(sandbox);
  return { taskId, name: linkName(taskId), netns, device, address, gateway, internal: internal.has(taskId), alias };
}

/**
 * Returns the name of the gateway link in the container. A container of 0.6.0 or earlier keeps
 * `gw0`, since its own rules may name that link.
 */
function getDevice({ gatewayDevice = 'gw0' }: SandboxRecord): string {
  return gatewayDevice;
}

/** Whether all networks of a container are internal. Undefined: one of them is not known. */
export function isInternal({ attachments }: SandboxRecord, { networks }: NetworkState): boolean | undefined {
  const known = attachments.map(({ networkId }) => networks.get(networkId));
  if (known.includes(undefined)) return undefined;
  return known.length > 0 && known.every((network) => network?.internal);
}

/** Returns the desired state of a gateway link in the host's namespace. */
export function linkState({ name, netns, device, address, gateway, alias }: GatewayLink, mtu: number): NamespaceState {
  // The hardware address is fixed, because udev would replace a random one after the container may
  // have learnt it.
  const add = `address ${macOf(gateway)} mtu ${mtu} type veth peer name ${device} mtu ${mtu} netns ${netns}`;
  const peer = { netns, device };
  const attributes = new Map([
    ['mtu', `${mtu}`],
    ['up', ''],
  ]);
  return {
    links: new Map([[name, { identity: alias, attributes, add, peer }]]),
    entries: new Map([addressEntry(`${gateway}/32`, name), routeEntry(address, `dev ${name}`)]),
    settings: new Map([
      [`ipv4/conf/${name}/rp_filter`, '1'],
      [`ipv4/conf/${name}/route_localnet`, '1'],
      // Otherwise link-local IPv6 traffic would bypass all our rules.
      [`ipv6/conf/${name}/disable_ipv6`, '1'],
    ]),
  };
}

interface HowToMake {
  readonly mtu: number;
  /** Whether to create missing container namespaces. */
  readonly addsNetns: boolean;
}

/**
 * Creates all links with one script, since spawning takes milliseconds. If the script fails,
 * creates each link alone, so that each task gets its own error.
 */
export async function makeLinks(kernel: Kernel, links: readonly GatewayLink[], how: HowToMake): Promise<Failures> {
  if (links.length === 0) return new Map();
  return makeTogether(kernel, links, how).then(
    () => new Map(),
    () =>
      failuresOf(links, async (link) => {
        await deleteLinks(kernel, undefined, [link.name]);
        await makeTogether(kernel, [link], how);
      }),
  );
}

async function makeTogether(
  kernel: Kernel,
  links: readonly GatewayLink[],
  { mtu, addsNetns }: HowToMake,
): Promise<void> {
  const vacant = await Promise.all(links.map(async ({ netns }) => addsNetns && isVacant(netns)));
  const script = [
    ...fed('ip -batch -', [
      ...links.filter((_, at) => vacant[at]).map(({ netns }) => `netns add ${netns}`),
      ...links.flatMap((link) => changesOf(linkState(link, mtu), emptyNamespace).added.ip),
    ]),
    // Set the sysctls before the container ends come up and traffic can flow.
    ...links.flatMap((link) => settingLines(linkState(link, mtu).settings)),
    // A new namespace has no container yet. Leaving its sysctls to the runtime saves two programs.
    ...links.flatMap((link, at) =>
      fed(
        vacant[at] ? `ip -n ${link.netns} -batch -` : `nsenter --net="\${${at + 1}}" sh -c '${containerScript(link)}'`,
        containerLines(link),
      ),
    ),
    ...fed(
      'exec ip -batch -',
      links.map(({ name, alias }) => `link set ${name} alias ${alias}`),
    ),
  ];
  await kernel.change('sh', ['-s', ...links.map(({ netns }) => netnsPath(netns))], `${script.join('\n')}\n`);
}

const hasIpv6 = existsSync('/proc/sys/net/ipv6');

function containerSettings(device: string): Settings {
  return new Map([
    [`ipv4/conf/${device}/route_localnet`, '1'],
    ...(hasIpv6 ? [[`ipv6/conf/${device}/disable_ipv6`, '1'] as const] : []),
  ]);
}

/** Returns the settings of the container's end of the link, by their names in an OCI spec. */
export function containerSysctls(sandbox: SandboxRecord): Readonly<Record<string, string>> {
  const settings = [...containerSettings(getDevice(sandbox))];
  return Object.fromEntries(settings.map(([path, value]) => [`net.${path.replaceAll('/', '.')}`, value]));
}

/**
 * Builds a script that writes the settings in the container's namespace, and then runs the `ip`
 * commands on its standard input.
 */
function containerScript({ device }: GatewayLink): string {
  return [...settingLines(containerSettings(device)), 'exec ip -batch -'].join('\n');
}

/**
 * Lists the `ip` commands for the container's end of the link. A route sends 127.0.0.11 to the
 * host, so containers need no nftables rules.
 */
function containerLines({ device, address, gateway, internal }: GatewayLink): readonly string[] {
  return [
    'link set lo up',
    `addr replace ${address}/32 dev ${device}`,
    `link set ${device} up`,
    `route replace ${gateway} dev ${device}`,
    ...(internal ? [] : [`route replace default via ${gateway} dev ${device}`]),
    `route replace table local 127.0.0.11/32 via ${gateway} dev ${device} src ${address}`,
  ];
}
