/**
 * What each connected node has been sent of the cluster's networks, and what it must be sent next.
 * Pure:
 * it reads the store, and returns messages. Changes go to all nodes at the same time. So the
 * records as last sent are kept once for all nodes, and nodes on the same networks share the work
 * of a change.
 */

import { assert } from '../../../lib/assert.ts';
import type { Pace } from '../../../lib/pace.ts';
import type { NetworkSet, SelfRecord, ServiceRecord } from '../../../model/networks/network.ts';
import type { Cluster } from '../../../model/objects.ts';
import type { ChangeEvent, ClusterView } from '../../../model/view.ts';
import { Catalogue, type TrackedTask } from './catalogue.ts';
import { type Contents, emptyContents, joined, type Part, partsOf } from './parts.ts';
import { isExposed } from './records.ts';
import { SiteFeed } from './sites.ts';
import { Groups } from './tracked.ts';

export interface Push {
  readonly messages: readonly { readonly nodeId: string; readonly sets: readonly NetworkSet[] }[];
  readonly withdrawals: readonly Withdrawal[];
  /** Tasks that stopped being backends, and tasks that became backends. */
  readonly deactivated: readonly string[];
  readonly activated: readonly string[];
}

/** A version of a node's records that removes the node's routes to these tasks. */
export interface Withdrawal {
  readonly nodeId: string;
  readonly version: number;
  readonly taskIds: readonly string[];
}

interface Recipient {
  readonly nodeId: string;
  /** The networks whose records the node has. */
  networks: ReadonlySet<string>;
  self: SelfRecord | undefined;
  version: number;
}

interface ChangedRecords {
  /** The ids of the changed records that every node needs. */
  readonly everywhere: string[];
  /** The ids of the changed records, by network. */
  readonly on: Groups;
}

type Changed = Readonly<Record<'tasks' | 'services', ChangedRecords>>;

/** What one node must be sent. */
interface Change {
  readonly contents: Contents;
  readonly parts: readonly Part[];
  readonly withdrawn: readonly string[];
}

interface PeerChange {
  readonly ids: ReadonlySet<string>;
  readonly contents: Contents;
  /** The parts to send to a node that is not among the changed nodes. */
  readonly parts: readonly Part[];
  /** The cluster's network settings changed, which affects every node's `self` record. */
  readonly everySelf: boolean;
}

const nothing: Push = { messages: [], withdrawals: [], deactivated: [], activated: [] };

export class NetworkFeed {
  readonly #catalogue: Catalogue;
  readonly #sites: SiteFeed;
  readonly #recipients = new Map<string, Recipient>();
  #clusterChanged = false;

  constructor(view: ClusterView) {
    this.#catalogue = new Catalogue(view);
    this.#sites = new SiteFeed(view);
  }

  /**
   * Reads the store over several turns, which is most of the work of the first `push`. From this
   * call on, every change has to reach `mark`.
   */
  load(pace: Pace): Promise<void> {
    return this.#catalogue.load(pace);
  }

  /** Notes a change of the store. Returns true when there may be something to push. */
  mark(event: ChangeEvent): boolean {
    if (event.table === 'cluster' && settingsOf(event.before) !== settingsOf(event.after)) this.#clusterChanged = true;
    this.#catalogue.mark(event);
    this.#sites.mark(event);
    return this.#clusterChanged || this.#catalogue.stale || this.#sites.stale;
  }

  /** Returns the version that the node was sent last, or 0 if the node is not connected. */
  versionOf(nodeId: string): number {
    return this.#recipients.get(nodeId)?.version ?? 0;
  }

  isPublished(serviceId: string): boolean {
    return this.#catalogue.servicesEverywhere.has(serviceId);
  }

  /** Returns the full state for a newly connected node. Call `push` first. */
  register(nodeId: string): readonly NetworkSet[] {
    const catalogue = this.#catalogue;
    assert(!catalogue.stale, `node ${nodeId} would register between a change and its push, and miss the change`);
    const self = catalogue.self(nodeId);
    const networks = catalogue.networksOf(nodeId);
    this.#recipients.set(nodeId, { nodeId, networks, self, version: 1 });
    const contents = emptyContents();
    if (self !== undefined) contents.self = self;
    for (const peer of catalogue.peers.values()) if (peer.nodeId !== nodeId) contents.peers.push(peer);
    const tasks = new Set(catalogue.tasksEverywhere);
    const services = new Set(catalogue.servicesEverywhere);
    for (const id of networks) {
      contents.networks.push(...present(catalogue.networks.get(id)));
      for (const taskId of catalogue.tasksOn.of(id)) tasks.add(taskId);
      for (const serviceId of catalogue.servicesOn.of(id)) services.add(serviceId);
    }
    for (const id of tasks) contents.tasks.push(...present(catalogue.tasks.get(id)?.record));
    for (const id of services) contents.services.push(...present(catalogue.services.get(id)));
    const parts = joined(partsOf(contents), this.#sites.register(nodeId));
    return (parts.length === 0 ? [contents] : parts).map((part) => ({
      kind: 'full',
      appliesTo: 0,
      resultsIn: 1,
      ...part,
    }));
  }

  unregister(nodeId: string): void {
    this.#recipients.delete(nodeId);
    this.#sites.unregister(nodeId);
  }

  /** Returns the messages for every node with what has changed since the last call. */
  push(): Push {
    const catalogue = this.#catalogue;
    if (!catalogue.stale && !this.#clusterChanged && !this.#sites.stale) return nothing;
    catalogue.refresh();
    const moved = new Set(catalogue.takeMoved());
    const changed = this.#changed();
    const peerChange = this.#peerChange();
    const sites = this.#sites.push(this.#recipients);
    /** Caches changes by a node's old and new set of networks. */
    const shared = new Map<string, Change>();
    const messages: Push['messages'][number][] = [];
    const withdrawals: Withdrawal[] = [];
    for (const recipient of this.#recipients.values()) {
      const before = recipient.networks;
      if (moved.has(recipient.nodeId)) recipient.networks = catalogue.networksOf(recipient.nodeId);
      const key = [before, recipient.networks].map((networks) => [...networks].toSorted().join(' ')).join();
      const change = shared.getOrInsertComputed(key, () => this.#change(before, recipient.networks, changed));
      const records = peerChange === undefined ? change.parts : this.#withPeers(recipient, change, peerChange);
      const parts = joined(records, sites.get(recipient.nodeId));
      if (parts.length === 0) continue;
      const { nodeId, version: appliesTo } = recipient;
      const version = appliesTo + 1;
      recipient.version = version;
      const sets = parts.map((part): NetworkSet => ({ kind: 'incremental', appliesTo, resultsIn: version, ...part }));
      messages.push({ nodeId, sets });
      if (change.withdrawn.length > 0) withdrawals.push({ nodeId, version, taskIds: change.withdrawn });
    }
    const turned = this.#turned();
    catalogue.settle();
    return { messages, withdrawals, ...turned };
  }

  #turned(): Pick<Push, 'deactivated' | 'activated'> {
    const { tasks } = this.#catalogue;
    const wasActive = (id: string) => tasks.before(id)?.record.active === true;
    const isActive = (id: string) => tasks.get(id)?.record.active === true;
    const changed = tasks.changed();
    return {
      deactivated: changed.filter((id) => wasActive(id) && !isActive(id)),
      activated: changed.filter((id) => !wasActive(id) && isActive(id)),
    };
  }

  /**
   * Computes the change for a node that has the records of the networks `before`, and needs those
   * of the networks `after`.
   */
  #change(before: ReadonlySet<string>, after: ReadonlySet<string>, changed: Changed): Change {
    const { networks, tasks, services, tasksOn, servicesOn } = this.#catalogue;
    const all = [...new Set([...before, ...after])];
    // On a network that the node has joined or left, every record may be new or gone.
    const moved = all.filter((id) => before.has(id) !== after.has(id));
    const affected = ({ everywhere, on }: ChangedRecords, index: Groups) =>
      new Set([...everywhere, ...all.flatMap((id) => [...on.of(id)]), ...moved.flatMap((id) => [...index.of(id)])]);
    const contents = emptyContents();
    for (const id of all) {
      const old = before.has(id) ? networks.before(id) : undefined;
      const now = after.has(id) ? networks.get(id) : undefined;
      if (now !== undefined && now !== old) contents.networks.push(now);
      else if (now === undefined && old !== undefined) contents.removedNetworks.push(id);
    }
    const withdrawn: string[] = [];
    for (const id of affected(changed.tasks, tasksOn)) {
      const old = needed(tasks.before(id), before)?.record;
      const now = needed(tasks.get(id), after)?.record;
      if (now !== undefined && now !== old) contents.tasks.push(now);
      else if (now === undefined && old !== undefined) contents.removedTasks.push(id);
      if (old?.active === true && now?.active !== true) withdrawn.push(id);
    }
    for (const id of affected(changed.services, servicesOn)) {
      const old = neededService(services.before(id), before);
      const now = neededService(services.get(id), after);
      if (now !== undefined && now !== old) contents.services.push(now);
      else if (now === undefined && old !== undefined) contents.removedServices.push(id);
    }
    return { contents, parts: partsOf(contents), withdrawn };
  }

  /** Groups the changed records by the networks whose nodes need them. */
  #changed(): Changed {
    const { tasks, services } = this.#catalogue;
    const changed: Changed = {
      tasks: { everywhere: [], on: new Groups() },
      services: { everywhere: [], on: new Groups() },
    };
    for (const id of tasks.changed()) {
      const states = [tasks.before(id), tasks.get(id)].flatMap(present);
      if (states.some(({ everywhere }) => everywhere)) changed.tasks.everywhere.push(id);
      for (const { record } of states)
        for (const { networkId } of record.attachments) changed.tasks.on.add(networkId, id);
    }
    for (const id of services.changed()) {
      const states = [services.before(id), services.get(id)].flatMap(present);
      if (states.some(isExposed)) changed.services.everywhere.push(id);
      for (const { networks } of states) for (const { networkId } of networks) changed.services.on.add(networkId, id);
    }
    return changed;
  }

  /** Collects the changed records of nodes. Undefined: no node has changed. */
  #peerChange(): PeerChange | undefined {
    const { peers } = this.#catalogue;
    const ids = new Set(peers.changed());
    const everySelf = this.#clusterChanged;
    this.#clusterChanged = false;
    if (ids.size === 0 && !everySelf) return undefined;
    const contents = emptyContents();
    for (const id of ids) {
      const peer = peers.get(id);
      if (peer === undefined) contents.removedPeers.push(id);
      else contents.peers.push(peer);
    }
    return { ids, contents, parts: partsOf(contents), everySelf };
  }

  /** Adds the peer changes to a node's update, reusing the shared parts where possible. */
  #withPeers(recipient: Recipient, change: Change, { ids, everySelf, ...news }: PeerChange): readonly Part[] {
    const { nodeId } = recipient;
    const isOwn = everySelf || ids.has(nodeId);
    if (!isOwn && change.parts.length === 0) return news.parts;
    const contents: Contents = {
      ...change.contents,
      peers: news.contents.peers.filter((peer) => peer.nodeId !== nodeId),
      removedPeers: news.contents.removedPeers.filter((id) => id !== nodeId),
    };
    const self = isOwn ? this.#catalogue.self(nodeId) : recipient.self;
    if (self !== undefined && JSON.stringify(self) !== JSON.stringify(recipient.self)) {
      recipient.self = self;
      contents.self = self;
    }
    return partsOf(contents);
  }
}

/** Encodes the cluster's fields on which every node's own record depends. */
function settingsOf(cluster: Cluster | undefined): string {
  return JSON.stringify([cluster?.network, cluster?.dataPath]);
}

function needed(task: TrackedTask | undefined, networks: ReadonlySet<string>): TrackedTask | undefined {
  if (task === undefined || task.everywhere) return task;
  return task.record.attachments.some(({ networkId }) => networks.has(networkId)) ? task : undefined;
}

function neededService(record: ServiceRecord | undefined, networks: ReadonlySet<string>): ServiceRecord | undefined {
  if (record === undefined || isExposed(record)) return record;
  return record.networks.some(({ networkId }) => networks.has(networkId)) ? record : undefined;
}

function present<T>(value: T | undefined): readonly T[] {
  return value === undefined ? [] : [value];
}
