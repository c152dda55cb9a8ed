/**
 * What the DNS process must know, as flat records, and what changed between two sets of them.
 * This is far less than the node knows: no peers, no ports, no endpoints without networks. Pure.
 */

import { defined } from '../../../lib/defined.ts';
import type { NetworkRecord, NetworkState, ServiceRecord, TaskRecord } from '../../../model/networks/network.ts';
import { parseAddress, withoutPrefix } from '../../../model/values/ip.ts';
import type { Desired } from '../parts.ts';

/** A container that may send queries. */
export interface AskerRecord {
  /** The task id. */
  readonly id: string;
  /** The source address of its queries, on the node's gateway subnet. */
  readonly gateway: string;
  /** Its networks, in lookup order. Without any, it cannot resolve cluster names. */
  readonly networks: readonly string[];
  /** Absent: its service is in no stack. */
  readonly member?: StackMember;
  /** Resolvers of the task for all other names. Absent: the host's. */
  readonly resolvers?: readonly string[];
  /** All its networks are internal, so its queries are never forwarded. */
  readonly internal: boolean;
}

export interface StackMember {
  readonly stack: string;
  readonly serviceId: string;
}

export interface NamedNetwork {
  readonly id: string;
  readonly name: string;
  readonly subnets: readonly string[];
}

/** Addresses without prefixes. */
export interface NetworkAddresses {
  readonly networkId: string;
  readonly addresses: readonly string[];
}

export interface AliasedAddresses extends NetworkAddresses {
  readonly aliases: readonly string[];
  /** Only the service's stack sees these. */
  readonly privateAliases?: readonly string[];
}

export interface NamedService {
  readonly id: string;
  readonly name: string;
  readonly stack?: string;
  readonly mode: 'vip' | 'dnsrr';
  readonly networks: readonly AliasedAddresses[];
}

export interface NamedEndpoint {
  /** The task id. */
  readonly id: string;
  readonly serviceId: string;
  readonly names: readonly string[];
  readonly networks: readonly NetworkAddresses[];
  readonly active: boolean;
  readonly starting: boolean;
  readonly owedPorts?: readonly number[];
}

export interface NameRecords {
  readonly askers: ReadonlyMap<string, AskerRecord>;
  readonly networks: ReadonlyMap<string, NamedNetwork>;
  readonly services: ReadonlyMap<string, NamedService>;
  readonly endpoints: ReadonlyMap<string, NamedEndpoint>;
}

export const noRecords: NameRecords = {
  askers: new Map(),
  networks: new Map(),
  services: new Map(),
  endpoints: new Map(),
};

export const recordKinds = ['askers', 'networks', 'services', 'endpoints'] as const;
export type RecordKind = (typeof recordKinds)[number];
type RecordOf<K extends RecordKind> = NameRecords[K] extends ReadonlyMap<string, infer R> ? R : never;

/**
 * What changed in each kind of record. The `removed` ids are applied first, and then the records in
 * `put`, which are new or different.
 */
export type Changes = {
  readonly [K in RecordKind]?: { readonly put?: readonly RecordOf<K>[]; readonly removed?: readonly string[] };
};

/** Derives the DNS records. Unchanged records keep their identity, so diffs compare references. */
export class Deriver {
  readonly #networks = new Derived(networkOf);
  readonly #services = new Derived(serviceOf);
  readonly #endpoints = new Derived(endpointOf);
  #askers: ReadonlyMap<string, AskerRecord> = new Map();

  records(desired: Desired): NameRecords {
    const { state } = desired;
    this.#askers = keepEqual(this.#askers, askersOf(desired, this.#askers));
    return {
      askers: this.#askers,
      networks: this.#networks.of(state.networks),
      services: this.#services.of(state.services),
      endpoints: this.#endpoints.of(state.tasks),
    };
  }
}

export function changesBetween(before: NameRecords, after: NameRecords): Changes {
  return Object.fromEntries(
    recordKinds.flatMap((kind) => {
      const [old, current]: ReadonlyMap<string, unknown>[] = [before[kind], after[kind]];
      if (old === undefined || current === undefined || old === current) return [];
      const put = [...current].flatMap(([id, record]) => (old.get(id) === record ? [] : [record]));
      const removed = [...old.keys()].filter((id) => !current.has(id));
      return put.length + removed.length === 0 ? [] : [[kind, { put, removed }]];
    }),
  ) as Changes;
}

/**
 * Splits the changes into parts of at most `recordsMax` records, so that a large state does not
 * block the process.
 */
export function* parts(changes: Changes, recordsMax: number): Generator<Changes> {
  for (const kind of recordKinds) {
    const { put = [], removed = [] } = changes[kind] ?? {};
    for (let at = 0; at < removed.length; at += recordsMax) {
      yield { [kind]: { removed: removed.slice(at, at + recordsMax) } };
    }
    for (let at = 0; at < put.length; at += recordsMax) yield { [kind]: { put: put.slice(at, at + recordsMax) } };
  }
}

/** Memoises the records of one kind. A recomputed record that is equal keeps the old object. */
class Derived<S extends object, R> {
  readonly #make: (source: S) => R | undefined;
  #known = new Map<string, { readonly source: S; readonly made: R | undefined }>();
  #result: ReadonlyMap<string, R> = new Map();

  constructor(make: (source: S) => R | undefined) {
    this.#make = make;
  }

  /** Derives the records of `sources`. Returns the same map while no source changes. */
  of(sources: ReadonlyMap<string, S>): ReadonlyMap<string, R> {
    if (this.#isCurrent(sources)) return this.#result;
    const result = new Map<string, R>();
    const known = new Map<string, { readonly source: S; readonly made: R | undefined }>();
    for (const [id, source] of sources) {
      const old = this.#known.get(id);
      const fresh = old?.source === source ? old.made : this.#make(source);
      const made = same(old?.made, fresh) ? old?.made : fresh;
      known.set(id, { source, made });
      if (made !== undefined) result.set(id, made);
    }
    this.#known = known;
    this.#result = result;
    return result;
  }

  #isCurrent(sources: ReadonlyMap<string, S>): boolean {
    if (sources.size !== this.#known.size) return false;
    for (const [id, source] of sources) if (this.#known.get(id)?.source !== source) return false;
    return true;
  }
}

function keepEqual<R>(before: ReadonlyMap<string, R>, after: ReadonlyMap<string, R>): ReadonlyMap<string, R> {
  return new Map(
    [...after].map(([id, record]) => {
      const old = before.get(id);
      return [id, old !== undefined && same(old, record) ? old : record];
    }),
  );
}

/**
 * Whether two records are equal. The same function made both, so comparing their JSON is enough.
 */
function same(old: unknown, record: unknown): boolean {
  return old === record || JSON.stringify(old) === JSON.stringify(record);
}

function askersOf(
  { sandboxes, state }: Desired,
  before: ReadonlyMap<string, AskerRecord>,
): ReadonlyMap<string, AskerRecord> {
  const askers = new Map<string, AskerRecord>();
  for (const { taskId, gateway, attachments, nameservers } of sandboxes.values()) {
    if (gateway === undefined) continue;
    const ids = attachments.map(({ networkId }) => networkId);
    const internal = ids.length > 0 && ids.every((id) => state.networks.get(id)?.internal === true);
    const resolvers = nameservers.length === 0 ? {} : { resolvers: nameservers.filter(isReachable) };
    const member = findMember(state, taskId, before.get(taskId)?.member);
    const asker = { id: taskId, gateway: withoutPrefix(gateway), networks: ids, ...resolvers, internal };
    askers.set(taskId, { ...asker, ...defined({ member }) });
  }
  return askers;
}

/**
 * Finds the task's stack and service. A container outlives its records while it stops, and then
 * stays in the stack that it had.
 */
function findMember(state: NetworkState, taskId: string, before: StackMember | undefined): StackMember | undefined {
  const service = state.services.get(state.tasks.get(taskId)?.serviceId ?? '');
  if (service === undefined) return before;
  return service.stack === undefined ? undefined : { stack: service.stack, serviceId: service.id };
}

/**
 * Whether the DNS process can reach a container's resolver. It cannot reach a loopback address,
 * which is the container's own.
 */
function isReachable(nameserver: string): boolean {
  return parseAddress(nameserver) !== undefined && !/^127\.|^::1$/.test(nameserver);
}

function networkOf({ id, name, subnets }: NetworkRecord): NamedNetwork {
  return { id, name, subnets: subnets.map(({ subnet }) => subnet) };
}

function serviceOf({ id, name, stack, mode, networks }: ServiceRecord): NamedService | undefined {
  if (networks.length === 0) return undefined;
  return {
    id,
    name,
    ...defined({ stack }),
    mode,
    networks: networks.map(({ networkId, addresses, aliases, privateAliases }) => ({
      networkId,
      addresses: addresses.map(withoutPrefix),
      aliases,
      ...defined({ privateAliases }),
    })),
  };
}

function endpointOf({
  taskId,
  serviceId,
  names,
  attachments,
  active,
  starting,
  owedPorts,
}: TaskRecord): NamedEndpoint | undefined {
  if (attachments.length === 0) return undefined;
  const networks = attachments.map(({ networkId, addresses }) => ({
    networkId,
    addresses: addresses.map(withoutPrefix),
  }));
  return {
    id: taskId,
    serviceId,
    names,
    networks,
    active,
    starting: starting === true,
    ...(owedPorts && { owedPorts }),
  };
}
