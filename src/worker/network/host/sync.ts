/**
 * Reconciles the host namespace with a plan. A failed link is reported and does not stop the rest.
 */
import { messageOf } from '../../../lib/errors.ts';
import type { NetworkProblem } from '../../../model/objects.ts';
import type { Kernel } from '../kernel/kernel.ts';
import { changesOf, emptyNamespace, type NamespaceState, withoutLinks } from '../kernel/state.ts';
import { addByBridge, addByIp, addVxlan, deleteLinks, removeEntries } from '../kernel/write.ts';
import { makeLinks } from './gateway-link.ts';
import type { HostPlan } from './links-and-routes.ts';
import { ingressLink } from './names.ts';

export interface HostResult {
  /** The observed state of the namespace. */
  readonly observed: NamespaceState;
  /** False: some changes failed, so the namespace may contain more. */
  readonly isCertain: boolean;
  readonly problems: readonly NetworkProblem[];
}

/**
 * Makes the host's links, addresses and routes match the plan. Write the firewall before calling
 * this, because it filters the traffic that the sysctls enable.
 */
export async function syncHost(kernel: Kernel, plan: HostPlan, before: NamespaceState): Promise<HostResult> {
  const { stale, missing } = changesOf(plan.state, before);
  await deleteLinks(kernel, undefined, stale);
  const failed = await makeMissing(kernel, plan, new Set(missing));
  const problems = [...failed.values()].map((message) => ({ message }));
  const wanted = withoutLinks(plan.state, [...failed.keys()]);
  const left = withoutLinks(before, stale);
  const made = [...wanted.links].filter(([name]) => !left.links.has(name));
  const bare = made.map(([name, link]) => [name, { ...link, attributes: new Map<string, string>() }] as const);
  const observed = { ...left, links: new Map([...left.links, ...bare]) };
  const changes = changesOf(wanted, observed);
  try {
    await addByIp(kernel, undefined, changes);
    await addByBridge(kernel, undefined, changes);
    await removeEntries(kernel, undefined, changes);
    return { observed: wanted, isCertain: true, problems };
  } catch (error) {
    // Old addresses are removed even after a failure. A host that became a new node still has its
    // old address, which no route accepts as its gateway.
    const ip = changes.removed.ip.filter((line) => line.startsWith('addr '));
    await removeEntries(kernel, undefined, { removed: { ip, bridge: [] } }).catch(() => {});
    return { observed, isCertain: false, problems: [...problems, { message: `routes: ${messageOf(error)}` }] };
  }
}

/** Removes all our objects except the nftables tables. */
export async function removeHost(kernel: Kernel, observed: NamespaceState): Promise<void> {
  const { stale, removed } = changesOf(emptyNamespace, observed);
  await deleteLinks(kernel, undefined, stale);
  await removeEntries(kernel, undefined, { removed });
}

/** Creates the missing links. Returns error messages by link name. */
async function makeMissing(
  kernel: Kernel,
  { links, ingress, mtu, state }: HostPlan,
  missing: ReadonlySet<string>,
): Promise<ReadonlyMap<string, string>> {
  const failed = new Map<string, string>();
  if (missing.has(ingressLink)) {
    const mac = state.links.get(ingressLink)?.attributes.get('address');
    await addVxlan(kernel, undefined, { name: ingressLink, mac, ...ingress }).catch(async (error: unknown) => {
      const isThere = await kernel.read('ip', ['link', 'show', 'dev', ingressLink]).then(Boolean, () => false);
      const reason = isThere
        ? `this host has a device ${ingressLink} that is not of the cluster: rename it`
        : messageOf(error);
      failed.set(ingressLink, `published ports: ${reason}`);
    });
  }
  for (const link of links.filter(({ name }) => missing.has(name))) {
    for (const error of (await makeLinks(kernel, [link], { mtu, addsNetns: false })).values()) {
      failed.set(link.name, `gateway of task ${link.taskId}: ${messageOf(error)}`);
    }
  }
  return failed;
}

/**
 * All containers share the host's neighbour table, whose default of 1,024 entries is too small:
 * fifty containers with twenty peers each fill it. Docker's overlay driver sets the same values.
 */
const neighbourRoom = { gc_thresh3: 65_536, gc_thresh2: 49_152, gc_thresh1: 8_192 } as const;

/** Raises the limits of the host's neighbour table to `neighbourRoom`. Never lowers a value. */
export async function growNeighbourTable(kernel: Kernel): Promise<void> {
  for (const family of ['ipv4', 'ipv6']) {
    for (const [name, room] of Object.entries(neighbourRoom)) {
      const path = `${family}/neigh/default/${name}`;
      const observed = await kernel.setting(path);
      // Best effort: networks still work with a small table.
      if (observed !== undefined && Number(observed) < room) await kernel.set(path, `${room}`).catch(() => {});
    }
  }
}
