/**
 * macvlan and ipvlan: the container's interface is a child of one of the host's, with an address of
 * the local network. Replies leave by the interface on which the request arrived, through that
 * network's router. The container's default route stays its gateway link.
 */
import { defined } from '../../../lib/defined.ts';
import { ClusterError, messageOf } from '../../../lib/errors.ts';
import { quote } from '../../../lib/text.ts';
import type { NetworkRecord } from '../../../model/networks/network.ts';
import type { NetworkProblem } from '../../../model/objects.ts';
import { contains, macOf, parseBlock, withoutPrefix } from '../../../model/values/ip.ts';
import {
  chosenMtu,
  ipvlanModeOption,
  ipvlanModes,
  isInterfaceName,
  macvlanModeOption,
  macvlanModes,
  parentOption,
} from '../../../model/values/network-options.ts';
import { deleteAll, type Kernel, setUp } from '../kernel/kernel.ts';
import { hash8, nameDevice } from '../kernel/names.ts';
import { readLinks } from '../kernel/read.ts';
import type { Desired, SandboxRecord } from '../parts.ts';
import { interfaceSettings } from './sync.ts';

export interface LanLink {
  readonly network: NetworkRecord;
  readonly netns: string;
  readonly device: string;
  readonly index: number;
  readonly mode: string;
  /** Absent: the link has the MTU of its parent. */
  readonly mtu?: number;
  readonly addresses: readonly string[];
  readonly alias: string;
}

const modes = {
  macvlan: { option: macvlanModeOption, fallback: 'bridge', known: macvlanModes },
  ipvlan: { option: ipvlanModeOption, fallback: 'l2', known: ipvlanModes },
} as const;

/**
 * The first routing table for such interfaces in a container, and below, the first preference of
 * their rules.
 */
const firstTable = 100;
const firstPreference = 5_460;

export function linkOf(sandbox: SandboxRecord, network: NetworkRecord, index: number): LanLink {
  const { option, fallback } = modes[network.driver === 'ipvlan' ? 'ipvlan' : 'macvlan'];
  const addresses = sandbox.attachments[index]?.addresses ?? [];
  const mode = network.options[option] ?? fallback;
  const mtu = chosenMtu(network.options);
  const made = { netns: sandbox.netns, device: nameDevice(index), index, mode, addresses, ...defined({ mtu }) };
  const parent = network.options[parentOption] ?? '';
  const gateways = network.subnets.map(({ gateway }) => gateway);
  return { network, ...made, alias: `tsc:${hash8(JSON.stringify([made, parent, gateways, network.internal]))}` };
}

/** Creates missing or outdated macvlan and ipvlan links. Returns the failures. */
export async function syncLanLinks(kernel: Kernel, { sandboxes, state }: Desired): Promise<readonly NetworkProblem[]> {
  const problems: NetworkProblem[] = [];
  for (const sandbox of sandboxes.values()) {
    const links = sandbox.attachments.flatMap(({ networkId }, index) => {
      const network = state.networks.get(networkId);
      return network === undefined || network.driver === 'overlay' ? [] : [linkOf(sandbox, network, index)];
    });
    if (links.length === 0) continue;
    const observed = new Map((await readLinks(kernel, sandbox.netns)).map(({ ifname, ifalias }) => [ifname, ifalias]));
    for (const link of links.filter(({ device, alias }) => observed.get(device) !== alias)) {
      await wireLink(kernel, link).catch((error: unknown) => {
        problems.push({ networkId: link.network.id, message: messageOf(error) });
      });
    }
  }
  return problems;
}

/**
 * Creates a container's macvlan or ipvlan link, in place of any earlier one.
 * Errors: `failed_precondition` when the parent interface is not here; `invalid` for an unknown
 * mode.
 */
export async function wireLink(kernel: Kernel, link: LanLink): Promise<void> {
  const { network, netns, device, mode, mtu, addresses, index } = link;
  const parent = network.options[parentOption] ?? '';
  checkOptions(network, parent, mode);
  await deleteAll(kernel, netns, 'ip', [
    `link delete ${device}`,
    ...addresses.map((address) => `rule delete from ${withoutPrefix(address)} pref ${firstPreference + index}`),
  ]);
  // An ipvlan interface has its parent's hardware address.
  const mac = network.driver === 'macvlan' ? `address ${macOf(withoutPrefix(addresses[0] ?? ''))} ` : '';
  const size = mtu === undefined ? '' : `mtu ${mtu} `;
  const add = `link add link ${parent} name ${device} ${mac}${size}netns ${netns} type ${network.driver} mode ${mode}`;
  await kernel.change('ip', add.split(' ')).catch((error: unknown) => {
    throw parentError(link, parent, error);
  });
  const settings = interfaceSettings(
    device,
    addresses.some((address) => address.includes(':')),
  );
  await setUp(kernel, netns, { settings, lines: lanLines(link) });
}

function lanLines({ network, device, index, addresses, alias }: LanLink): readonly string[] {
  const lines = [...addresses.map((address) => `addr add ${address} dev ${device}`), `link set ${device} up`];
  for (const address of network.internal ? [] : addresses) {
    const bare = withoutPrefix(address);
    const own = network.subnets.find(({ subnet }) => {
      const block = parseBlock(subnet);
      return block !== undefined && contains(block, bare);
    });
    if (own === undefined || own.gateway === '') continue;
    const { subnet, gateway } = own;
    lines.push(
      `route replace ${subnet} dev ${device} table ${firstTable + index}`,
      `route replace default via ${gateway} dev ${device} table ${firstTable + index}`,
      `rule add from ${bare} lookup ${firstTable + index} pref ${firstPreference + index}`,
    );
  }
  return [...lines, `link set ${device} alias ${alias}`];
}

function checkOptions(network: NetworkRecord, parent: string, mode: string): void {
  if (parent === '') {
    throw new ClusterError(
      'failed_precondition',
      `network ${network.name}: a ${network.driver} network needs the driver option ${parentOption}=<interface of the host>`,
    );
  }
  if (!isInterfaceName(parent)) {
    throw new ClusterError('invalid', `network ${network.name}: ${quote(parent)} is no name of an interface`);
  }
  const { option, known } = modes[network.driver === 'ipvlan' ? 'ipvlan' : 'macvlan'];
  if ((known as readonly string[]).includes(mode)) return;
  throw new ClusterError(
    'invalid',
    `network ${network.name}: invalid ${option} ${quote(mode)}: one of ${known.join(', ')}`,
  );
}

function parentError({ network, mtu }: LanLink, parent: string, cause: unknown): ClusterError {
  const said = messageOf(cause);
  const reason = /Cannot find device|does not exist/.test(said)
    ? 'this node has no such interface'
    : /Unknown device type/.test(said)
      ? `the kernel of this node has no ${network.driver}`
      : mtu !== undefined && /Invalid argument/.test(said)
        ? `its MTU may be smaller than that of the network, ${mtu}`
        : said;
  return new ClusterError(
    'failed_precondition',
    `network ${network.name}: no ${network.driver} interface on parent "${parent}": ${reason}`,
    { cause },
  );
}
