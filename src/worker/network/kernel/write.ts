/** Applies the difference between the desired and the observed state of a namespace. */
import { ClusterError, messageOf } from '../../../lib/errors.ts';
import { batch, batchAll, deleteAll, type Kernel, type Netns, setUp, within, writeSettings } from './kernel.ts';
import { anyIpv6, type Changes, type Vxlan, vxlanIdentity } from './state.ts';

export function deleteLinks(kernel: Kernel, netns: Netns, names: readonly string[]): Promise<void> {
  return deleteAll(
    kernel,
    netns,
    'ip',
    names.map((name) => `link delete ${name}`),
  );
}

/**
 * Creates a VXLAN device in `netns`, with its UDP socket in this process's namespace. Errors:
 * `unavailable` if the id and port are in use.
 */
export async function addVxlan(
  kernel: Kernel,
  netns: Netns,
  { name, mac, ...device }: Vxlan & { readonly name: string; readonly mac?: string | undefined },
): Promise<void> {
  const where = netns === undefined ? [] : ['netns', netns];
  // The link gets its hardware address at once, because udev replaces a random one, and may
  // overwrite an address that is set meanwhile.
  const address = mac === undefined ? [] : ['address', mac];
  const type = [...vxlanIdentity(device).split(' '), ...(device.local === anyIpv6 ? ['local', anyIpv6] : [])];
  try {
    await kernel.change('ip', ['link', 'add', name, ...where, ...address, 'type', ...type]);
  } catch (cause) {
    if (!/exists/.test(messageOf(cause))) throw cause;
    const message = `VXLAN id ${device.id} on port ${device.port} is in use on this node; if another program (such as Docker's swarm mode) has it, choose another --data-path-port at init`;
    throw new ClusterError('unavailable', message, { cause });
  }
}

/** Applies MTUs, sysctls and the `ip` additions. Links without `add` must already exist. */
export async function addByIp(kernel: Kernel, netns: Netns, { resized, settings, added }: Changes): Promise<void> {
  // Resize the container ends first: a later sync checks only our ends.
  await Promise.all(
    resized.map(({ netns: container, device, mtu }) =>
      kernel.change(...within(container, 'ip', ['link', 'set', device, 'mtu', mtu])),
    ),
  );
  if (netns === undefined) await writeSettings(kernel, settings);
  if (netns !== undefined && settings.size > 0) await setUp(kernel, netns, { settings, lines: added.ip });
  else await batch(kernel, netns, 'ip', added.ip);
}

export function addByBridge(kernel: Kernel, netns: Netns, { added }: Changes): Promise<void> {
  return batchAll(kernel, netns, 'bridge', added.bridge);
}

/** Deletes the unwanted entries. Call it last, when nothing refers to them any more. */
export async function removeEntries(
  kernel: Kernel,
  netns: Netns,
  { removed }: Pick<Changes, 'removed'>,
): Promise<void> {
  await Promise.all([deleteAll(kernel, netns, 'ip', removed.ip), deleteAll(kernel, netns, 'bridge', removed.bridge)]);
}
