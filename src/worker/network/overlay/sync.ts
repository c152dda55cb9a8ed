/** Applies an overlay network's plan, in an order that is safe to interrupt at any point. */
import { batch, type Kernel, type Settings, setUp } from '../kernel/kernel.ts';
import { changesOf, isNothing, type NamespaceState } from '../kernel/state.ts';
import type { Tables } from '../kernel/table.ts';
import { addByBridge, addByIp, addVxlan, deleteLinks, removeEntries } from '../kernel/write.ts';
import type { PortPlan } from './bridge-ports.ts';
import type { NetworkPlan } from './plan.ts';

export interface Observed {
  readonly state: NamespaceState;
  readonly tables: Tables;
}

export async function applyPlan(kernel: Kernel, plan: NetworkPlan, { state, tables }: Observed): Promise<void> {
  const { netns, vxlan, ports } = plan;
  const changes = changesOf(plan.state, state);
  if (isNothing(changes)) return tables.write(plan.tables);
  await deleteLinks(kernel, netns, changes.stale);
  if (changes.missing.includes(vxlan.name)) await addVxlan(kernel, netns, vxlan);
  await addByIp(kernel, netns, changes);
  const added = ports.filter(({ name }) => changes.missing.includes(name));
  const [entries, ...results] = await Promise.allSettled([
    addByBridge(kernel, netns, changes),
    tables.write(plan.tables),
    ...added.map((port) => setUpContainer(kernel, port)),
  ]);
  for (const result of results) if (result.status === 'rejected') throw result.reason;
  await batch(
    kernel,
    netns,
    'ip',
    added.map(({ name, alias }) => `link set ${name} alias ${alias}`),
  );
  await removeEntries(kernel, netns, changes);
  // Thrown last, so that a rejected forwarding entry blocks nothing else.
  if (entries.status === 'rejected') throw entries.reason;
}

/** Configures the container's end of a link. Other interfaces of its namespace are not touched. */
function setUpContainer(kernel: Kernel, { netns, device, addresses, routes, ipv6 }: PortPlan): Promise<void> {
  return setUp(kernel, netns, {
    settings: interfaceSettings(device, ipv6),
    lines: [
      ...addresses.map((address) => `addr replace ${address} dev ${device}${address.includes(':') ? ' nodad' : ''}`),
      `link set ${device} up`,
      ...routes.map((subnet) => `route replace ${subnet} dev ${device}`),
    ],
  });
}

/**
 * Returns the sysctls of a container's interface, which are written while the interface is down.
 */
export function interfaceSettings(device: string, ipv6: boolean): Settings {
  return new Map([
    [`ipv6/conf/${device}/disable_ipv6`, ipv6 ? '0' : '1'],
    [`ipv6/conf/${device}/accept_ra`, '0'],
  ]);
}
