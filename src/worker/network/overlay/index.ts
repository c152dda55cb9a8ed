/**
 * The node's part of overlay networks. Each network with a container here has a namespace with a
 * bridge, a VXLAN device, virtual IPs of services, and a guard against forged addresses; it is made
 * for the first container and goes with the last. Also macvlan and ipvlan interfaces. Everything
 * comes from the managers' records: the kernel learns nothing from packets. design/network.md
 */
import type { Clock } from '../../../lib/clock.ts';
import { ClusterError, messageOf } from '../../../lib/errors.ts';
import type { Log } from '../../../lib/log.ts';
import { Semaphore } from '../../../lib/semaphore.ts';
import { usesTunnel } from '../../../model/networks/data-path.ts';
import type { NetworkRecord, NetworkState, SelfRecord } from '../../../model/networks/network.ts';
import type { NetworkAddresses, NetworkProblem } from '../../../model/objects.ts';
import { canonicalAddress, withoutPrefix } from '../../../model/values/ip.ts';
import { isEncrypted } from '../../../model/values/network-options.ts';
import { notInstalled } from '../../system/programs.ts';
import { Connections } from '../kernel/connections.ts';
import { createKernel, type Kernel } from '../kernel/kernel.ts';
import { addNetns, isNetns, listNetns, removeNetns } from '../kernel/netns.ts';
import { readLinks, readNamespace, readSettings, readUnderlay, type Underlay } from '../kernel/read.ts';
import { type Entries, emptyNamespace, withoutLinks } from '../kernel/state.ts';
import { Tables } from '../kernel/table.ts';
import { deleteLinks } from '../kernel/write.ts';
import {
  type Desired,
  type DriverPart,
  type Failures,
  failuresOf,
  type SandboxRecord,
  type SyncOptions,
  without,
} from '../parts.ts';
import { Departures } from './departures.ts';
import { Encryption } from './encryption.ts';
import { linkOf, syncLanLinks, wireLink } from './lan.ts';
import { startInLinkOrder } from './link-order.ts';
import { isOurLink, isVxlanName, networkNetns, networkNetnsBegin, portName } from './names.ts';
import { type NetworkPlan, networksInUse, planNetwork, remoteEntries } from './plan.ts';
import { applyPlan, type Observed } from './sync.ts';

export interface OverlayPartOptions {
  /** The prefix of the namespaces' names, which tells several daemons on one machine apart. */
  readonly prefix: string;
  readonly clock: Clock;
  readonly log: Log;
  /** For tests. */
  readonly kernel?: Kernel;
}

export function createOverlayPart(options: OverlayPartOptions): DriverPart {
  return new OverlayPart(options);
}

const networksAtATime = 4;

class OverlayPart implements DriverPart {
  readonly #options: OverlayPartOptions;
  readonly #kernel: Kernel;
  readonly #connections: Connections;
  readonly #departures: Departures;
  readonly #encryption: Encryption;
  readonly #semaphore = new Semaphore(networksAtATime);
  /**
   * The kernel's state by network, as far as this process has read or written it. A network that is
   * absent has to be read.
   */
  readonly #observed = new Map<string, Observed>();
  #underlay: Underlay | undefined;
  #remote: { readonly state: NetworkState | undefined; readonly entries: Map<string, Entries> } = {
    state: undefined,
    entries: new Map(),
  };
  #sandboxes: Desired['sandboxes'] = new Map();
  #bridgeNetfilter: boolean | undefined;
  #isBehind = false;
  #needsRetry = false;

  constructor(options: OverlayPartOptions) {
    this.#options = options;
    this.#kernel = options.kernel ?? createKernel();
    this.#connections = new Connections(this.#kernel, options, (address, netns) => this.#containerAt(address, netns));
    this.#departures = new Departures(this.#connections);
    this.#encryption = new Encryption(this.#kernel);
  }

  /**
   * Whether a network could not be changed, and so still routes to the endpoints of an older state.
   */
  get isBehind(): boolean {
    return this.#isBehind;
  }

  get needsRetry(): boolean {
    return this.#needsRetry;
  }

  /** Wires the sandboxes as one batch. If several fail, retries each alone to isolate the cause. */
  async wire(sandboxes: readonly SandboxRecord[], desired: Desired): Promise<Failures> {
    const failed = await this.#wireTogether(sandboxes, desired);
    if (failed.size < 2) return failed;
    const alone = new Map<string, unknown>();
    const waiting = new Map(sandboxes.flatMap((one) => (failed.has(one.taskId) ? [[one.taskId, one] as const] : [])));
    for (const sandbox of [...waiting.values()]) {
      waiting.delete(sandbox.taskId);
      const others = [...waiting.values(), ...[...alone.keys()].map((taskId) => ({ taskId }))];
      for (const [taskId, error] of await this.#wireTogether([sandbox], without(others, desired))) {
        alone.set(taskId, error);
      }
    }
    return alone;
  }

  async #wireTogether(sandboxes: readonly SandboxRecord[], desired: Desired): Promise<Failures> {
    const networks = listOverlays({ ...desired, sandboxes: new Map(sandboxes.map((one) => [one.taskId, one])) });
    const bringing = startInLinkOrder(networks, sandboxes, async (network) =>
      this.#reconcile(network, selfOf(desired), desired),
    );
    await Promise.allSettled(bringing.values());
    return failuresOf(sandboxes, async (sandbox) => {
      for (const [index, attachment] of sandbox.attachments.entries()) {
        const network = desired.state.networks.get(attachment.networkId);
        if (network === undefined) throw unknownNetwork(attachment);
        if (network.driver === 'overlay') await bringing.get(network.id);
        else await wireLink(this.#kernel, linkOf(sandbox, network, index));
      }
    });
  }

  async unwire(sandbox: SandboxRecord): Promise<void> {
    await Promise.all(sandbox.attachments.map(({ networkId }) => this.#unplug(sandbox.taskId, networkId)));
  }

  async sync(desired: Desired, how: SyncOptions = { full: true }): Promise<readonly NetworkProblem[]> {
    const problems: NetworkProblem[] = [];
    const { self } = desired.state;
    if (how.full) {
      this.#observed.clear();
      this.#encryption.forget();
      this.#underlay = undefined;
      this.#bridgeNetfilter = undefined;
    }
    // Remove unused networks first: a new one may need the same VXLAN id.
    await this.#collect(desired, how.full);
    this.#isBehind = false;
    if (self === undefined) return problems;
    const networks = listOverlays(desired);
    // The order of links matters only after the cache was cleared, because only a sync that reads
    // the kernel finds links missing.
    const ordered = this.#observed.size === 0 ? [...desired.sandboxes.values()] : [];
    const syncing = startInLinkOrder(networks, ordered, async (network) => {
      try {
        await this.#semaphore.run(() => this.#reconcile(network, self, desired));
      } catch (error) {
        this.#options.log.warn('bringing a network up to date', { network: network.name, error: messageOf(error) });
        this.#isBehind = true;
        problems.push({ networkId: network.id, message: `network ${network.name}: ${messageOf(error)}` });
      }
    });
    await Promise.all(syncing.values());
    if (how.full) problems.push(...(await syncLanLinks(this.#kernel, desired)));
    this.#needsRetry = problems.length > 0;
    return [...problems, ...this.#missing(networks, desired)];
  }

  async close(): Promise<void> {
    await this.#connections.close();
  }

  async destroy(): Promise<void> {
    this.#observed.clear();
    const { names, broken } = await listNetns(networkNetnsBegin(this.#options.prefix));
    await this.#remove(names, broken);
    await this.#encryption.destroy();
  }

  async #each<T>(items: readonly T[], work: (item: T) => Promise<void>): Promise<void> {
    await Promise.all(items.map((item) => this.#semaphore.run(() => work(item))));
  }

  /** Reconciles one network. Runs no command if the cached state already matches. */
  async #reconcile(network: NetworkRecord, self: SelfRecord, desired: Desired): Promise<void> {
    if (this.#underlay?.address !== self.underlay) {
      this.#underlay = await readUnderlay(this.#kernel, self);
    }
    if (isEncrypted(network.options)) {
      if (!this.#underlay.isLocal && !usesTunnel(self.tunnel)) throw notLocal(self);
      await this.#encryption.bring(self, desired.state);
    }
    const plan = planNetwork(network, self, {
      desired,
      prefix: this.#options.prefix,
      underlay: this.#underlay,
      bridgeNetfilter: await this.#hasBridgeNetfilter(),
      remote: this.#remoteEntries(network, self, desired.state),
    });
    const observed = this.#observed.get(network.id) ?? (await this.#open(plan));
    this.#observed.delete(network.id);
    await applyPlan(this.#kernel, plan, observed);
    this.#observed.set(network.id, { state: plan.state, tables: observed.tables });
    this.#sandboxes = desired.sandboxes;
    this.#departures.changed(network.id, plan.netns, desired.state);
  }

  #containerAt(address: string, netns: string | undefined): string | undefined {
    const hasIt = ({ networkId, addresses }: SandboxRecord['attachments'][number]) =>
      networkNetns(this.#options.prefix, networkId) === netns &&
      addresses.some((one) => canonicalAddress(withoutPrefix(one)) === address);
    return [...this.#sandboxes.values()].find(({ attachments }) => attachments.some(hasIt))?.netns;
  }

  /** Opens the namespace of a network and reads its state. */
  async #open({ netns, state }: NetworkPlan): Promise<Observed> {
    if (await addNetns(netns)) return { state: emptyNamespace, tables: new Tables(this.#kernel, netns, true) };
    const [observed, settings] = await Promise.all([
      readNamespace(this.#kernel, netns, isOurLink),
      readSettings(this.#kernel, netns, state.settings.keys()),
    ]);
    return { state: { ...observed, settings }, tables: new Tables(this.#kernel, netns) };
  }

  /**
   * Returns the network's entries for endpoints on other nodes. They are cached per state, because
   * computing them dominates the cost of wiring a container in a large network.
   */
  #remoteEntries(network: NetworkRecord, self: SelfRecord, state: NetworkState): Entries {
    if (this.#remote.state !== state) this.#remote = { state, entries: new Map() };
    return this.#remote.entries.getOrInsertComputed(network.id, () => remoteEntries(network, self, state));
  }

  /**
   * Deletes a task's link to a network. The link's nftables elements are harmless until the next
   * sync removes them.
   */
  async #unplug(taskId: string, networkId: string): Promise<void> {
    const netns = networkNetns(this.#options.prefix, networkId);
    const name = portName(taskId, networkId);
    const observed = this.#observed.get(networkId);
    if ((observed !== undefined && !observed.state.links.has(name)) || !(await isNetns(netns))) return;
    await deleteLinks(this.#kernel, netns, [name]);
    if (observed !== undefined)
      this.#observed.set(networkId, { ...observed, state: withoutLinks(observed.state, [name]) });
  }

  /** Removes the namespaces of networks that have no local container. */
  async #collect(desired: Desired, full: boolean): Promise<void> {
    const ids = [...desired.sandboxes.values()].flatMap(({ attachments }) => attachments.map((one) => one.networkId));
    const wanted = new Set(ids.map((id) => networkNetns(this.#options.prefix, id)));
    const inUse = new Set(ids);
    for (const id of [...this.#observed.keys()]) {
      if (inUse.has(id)) continue;
      this.#observed.delete(id);
      this.#departures.forget(id);
    }
    const { names, broken } = await listNetns(networkNetnsBegin(this.#options.prefix));
    const unwanted = names.filter((name) => !wanted.has(name));
    if (unwanted.length > 0 || (full && broken.length > 0)) await this.#remove(unwanted, broken);
  }

  /**
   * Removes the namespaces of networks. Deletes each VXLAN device first, because a namespace that
   * lingers would keep its VXLAN id in use.
   */
  async #remove(names: readonly string[], broken: readonly string[]): Promise<void> {
    await this.#each(names, async (name) => {
      const links = (await readLinks(this.#kernel, name)).map(({ ifname }) => ifname);
      await deleteLinks(this.#kernel, name, links.filter(isVxlanName));
    });
    await removeNetns([...names, ...broken]);
  }

  async #hasBridgeNetfilter(): Promise<boolean> {
    const look = async () => (await this.#kernel.setting('bridge/bridge-nf-call-iptables')) !== undefined;
    if (this.#bridgeNetfilter === undefined) {
      this.#bridgeNetfilter = await look();
      if (!this.#bridgeNetfilter) {
        await this.#kernel.change('modprobe', ['br_netfilter']).catch(() => {});
        this.#bridgeNetfilter = await look();
      }
    }
    return this.#bridgeNetfilter;
  }

  #missing(networks: readonly NetworkRecord[], { state }: Desired): readonly NetworkProblem[] {
    const virtual = networks.filter(({ id }) =>
      [...state.services.values()].some(
        ({ mode, networks: own }) => mode === 'vip' && own.some(({ networkId }) => networkId === id),
      ),
    );
    const problems: NetworkProblem[] = [];
    if (virtual.length > 0 && this.#bridgeNetfilter === false) {
      problems.push({
        message:
          "virtual IPs of services do not work on this node: its kernel has no br_netfilter, and 'modprobe br_netfilter' did not load it; load the module, or use --endpoint-mode dnsrr",
      });
    }
    if (networks.length > 0 && this.#connections.isMissing) {
      problems.push({
        message: `connections to endpoints that are gone are not cut on this node: ${notInstalled('conntrack')}`,
      });
    }
    return problems;
  }
}

function listOverlays(desired: Desired): readonly NetworkRecord[] {
  return networksInUse(desired).filter(({ driver }) => driver === 'overlay');
}

function selfOf({ state }: Desired): SelfRecord {
  if (state.self !== undefined) return state.self;
  throw new ClusterError('failed_precondition', 'this node has no addresses for its networks yet', { retryable: true });
}

/**
 * Returns the error for an encrypted network on a node behind NAT, which our IPsec does not
 * traverse.
 */
function notLocal({ underlay }: SelfRecord): ClusterError {
  const message = `encrypted networks do not work on this node: other nodes reach it at ${underlay}, which is not an address of this host, and IPsec does not pass NAT; run "tscluster update --data-path encrypted"`;
  return new ClusterError('failed_precondition', message);
}

function unknownNetwork({ networkId }: NetworkAddresses): ClusterError {
  return new ClusterError('failed_precondition', `network ${networkId} is not known on this node`, { retryable: true });
}
