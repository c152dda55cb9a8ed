/**
 * Reassembles network sets and applies them to the driver's state. Unchanged records and maps keep
 * their identity, so the driver can diff by reference.
 */

import { defined } from '../../lib/defined.ts';
import { messageOf } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';
import type { NetworkSet, NetworkState, PeerRecord, SelfRecord } from '../../model/networks/network.ts';
import type { NetworkProblem } from '../../model/objects.ts';
import type { TrustRecord } from '../../model/routes/proxy.ts';
import type { Reader } from '../../model/values/parse.ts';
import { recordReaders } from '../network/readers.ts';
import { SetParts } from './set-parts.ts';

export class NetworkInbox {
  readonly #parts = new SetParts<NetworkSet>();
  #self: SelfRecord | undefined;
  #selfProblem: readonly string[] = [];
  readonly #peers = new Records('node', 'nodeId', recordReaders.peers);
  readonly #networks = new Records('network', 'id', recordReaders.networks);
  readonly #tasks = new Records('task', 'taskId', recordReaders.tasks);
  readonly #services = new Records('service', 'id', recordReaders.services);
  readonly #sites = new Records('site', 'host', recordReaders.sites);
  #trust: TrustRecord | undefined;
  #trustProblem: readonly string[] = [];

  /**
   * Prepares for a new session, which starts with a full set. Existing records stay until that set
   * arrives.
   */
  reset(): void {
    this.#parts.reset();
  }

  /** Adds one part of a set. Returns `applied` if the part completes a new state. */
  add(part: NetworkSet): 'applied' | 'incomplete' | 'gap' {
    const parts = this.#parts.add(part);
    if (typeof parts === 'string') return parts;
    this.#merge(part.kind, parts);
    return 'applied';
  }

  /**
   * Returns an immutable snapshot of the state, or undefined before the first full set of a
   * session.
   */
  state(): NetworkState | undefined {
    const self = this.#self;
    if (this.#parts.version === 0) return undefined;
    const peers = this.#peers.snapshot();
    const sites = this.#sites.snapshot();
    const unreachable = new Set(this.#unreachable().map(({ nodeId }) => nodeId));
    return {
      version: this.#parts.version,
      ...defined({ self }),
      peers: unreachable.size === 0 ? peers : new Map([...peers].filter(([nodeId]) => !unreachable.has(nodeId))),
      networks: this.#networks.snapshot(),
      tasks: this.#tasks.snapshot(),
      services: this.#services.snapshot(),
      ...(sites.size === 0 ? {} : { sites, ...defined({ trust: this.#trust }) }),
    };
  }

  /** Reports the invalid records, which are skipped. The others still apply. */
  problems(): readonly NetworkProblem[] {
    const all = [this.#peers, this.#networks, this.#tasks, this.#services, this.#sites].flatMap((records) =>
      records.problems(),
    );
    const unreachable = this.#unreachable().map(({ nodeId, underlay }) =>
      leftOut(
        `node ${quote(nodeId)}`,
        `${underlay} is of another address family than this node's own ${this.#self?.underlay}: one of the two must join with another --advertise-addr or --data-path-addr`,
      ),
    );
    return [...this.#selfProblem, ...this.#trustProblem, ...all, ...unreachable].map((message) => ({ message }));
  }

  /**
   * Lists the nodes with an address of the other family. VXLAN uses one family, and the kernel
   * refuses an address of the other one.
   */
  #unreachable(): readonly PeerRecord[] {
    const self = this.#self;
    if (self === undefined) return [];
    const isIpv6 = self.underlay.includes(':');
    return [...this.#peers.snapshot().values()].filter(({ underlay }) => underlay.includes(':') !== isIpv6);
  }

  #merge(kind: NetworkSet['kind'], parts: readonly NetworkSet[]): void {
    const received = parts.find((part) => part.self !== undefined)?.self;
    const full = kind === 'full';
    if (full || received !== undefined) this.#takeSelf(received);
    const all = <R>(records: (part: NetworkSet) => readonly R[]): readonly R[] => parts.flatMap(records);
    this.#peers.merge({ full, put: all((part) => part.peers), removed: all((part) => part.removedPeers) });
    this.#networks.merge({ full, put: all((part) => part.networks), removed: all((part) => part.removedNetworks) });
    this.#tasks.merge({ full, put: all((part) => part.tasks), removed: all((part) => part.removedTasks) });
    this.#services.merge({ full, put: all((part) => part.services), removed: all((part) => part.removedServices) });
    this.#sites.merge({ full, put: all((part) => part.sites ?? []), removed: all((part) => part.removedSites ?? []) });
    const trust = parts.find((part) => part.trust !== undefined)?.trust;
    if (full || trust !== undefined) this.#takeTrust(trust);
  }

  #takeTrust(received: TrustRecord | undefined): void {
    this.#trustProblem = [];
    try {
      this.#trust = received === undefined ? undefined : recordReaders.trust(received);
    } catch (error) {
      this.#trust = undefined;
      this.#trustProblem = [leftOut('the trusted proxies', error)];
    }
  }

  #takeSelf(received: SelfRecord | undefined): void {
    this.#selfProblem = [];
    try {
      const self = received === undefined ? undefined : recordReaders.self(received);
      if (!same(this.#self, self)) this.#self = self;
    } catch (error) {
      this.#self = undefined;
      this.#selfProblem = [leftOut('this node', error)];
    }
  }
}

interface Merge<R> {
  /** Records missing from `put` are removed. */
  readonly full: boolean;
  readonly put: readonly R[];
  readonly removed: readonly string[];
}

/** The records of one kind. A change after a snapshot copies the map first. */
class Records<R extends object> {
  readonly #what: string;
  readonly #key: keyof R;
  readonly #read: Reader<R>;
  #map = new Map<string, R>();
  #shared = false;
  /** Validation errors, by record id. */
  readonly #bad = new Map<string, string>();

  constructor(what: string, key: keyof R, read: Reader<R>) {
    this.#what = what;
    this.#key = key;
    this.#read = read;
  }

  snapshot(): ReadonlyMap<string, R> {
    this.#shared = true;
    return this.#map;
  }

  problems(): readonly string[] {
    return [...this.#bad.values()];
  }

  merge({ full, put, removed }: Merge<R>): void {
    if (full) {
      const wanted = new Set(put.map((record) => this.#idOf(record)));
      for (const id of [...this.#map.keys()]) if (!wanted.has(id)) this.#own().delete(id);
      this.#bad.clear();
    }
    for (const id of removed) this.#remove(id);
    for (const record of put) this.#put(record);
  }

  #put(received: R): void {
    const id = this.#idOf(received);
    try {
      const record = this.#read(received);
      this.#bad.delete(id);
      if (!same(this.#map.get(id), record)) this.#own().set(id, record);
    } catch (error) {
      this.#remove(id); // what it said before is not true any more
      this.#bad.set(id, leftOut(`${this.#what} ${quote(id)}`, error));
    }
  }

  #remove(id: string): void {
    this.#bad.delete(id);
    if (this.#map.has(id)) this.#own().delete(id);
  }

  #idOf(received: R): string {
    return String(received[this.#key]);
  }

  #own(): Map<string, R> {
    if (this.#shared) this.#map = new Map(this.#map);
    this.#shared = false;
    return this.#map;
  }
}

function leftOut(what: string, error: unknown): string {
  return `the managers' record of ${what} is left out: ${messageOf(error)}`;
}

/**
 * Whether two records are equal. The same reader built both, so their key order matches. A mismatch
 * only causes a redundant update.
 */
function same(a: unknown, b: unknown): boolean {
  return a === b || JSON.stringify(a) === JSON.stringify(b);
}
