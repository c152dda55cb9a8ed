/**
 * The DNS records visible to each container. Everything is indexed by network and name, so a change
 * of one service or task touches only its own entries. Pure.
 *
 * A container resolves the names on its own networks, and those of its own stack first. If several
 * networks define a name, the first wins, as in Docker. Services and their aliases come before
 * tasks of the same name.
 */

import { listBackends } from '../../../model/networks/network.ts';
import { type Block, contains, formatAddress, parseAddress, parseBlock } from '../../../model/values/ip.ts';
import type { AliasedAddresses, AskerRecord, Changes, NamedEndpoint, NamedNetwork, NamedService } from './records.ts';

/**
 * How long answers live, in seconds. Another task may get a freed address after a minute
 * (`quarantineMs`), so no answer may live that long. Answers that change with every task live for a
 * few seconds.
 */
export const ttl = { virtual: 30, task: 5 } as const;

export interface Addresses {
  readonly kind: 'addresses';
  readonly v4: readonly string[];
  readonly v6: readonly string[];
  readonly ttlSeconds: number;
}

/**
 * The result of a reverse lookup. `name` is undefined if the address is on a network of the asker
 * and not in use.
 */
export interface Pointer {
  readonly kind: 'pointer';
  readonly name: string | undefined;
}

interface ServiceEntry {
  readonly id: string;
  /** The service's name and the aliases that every asker sees, in lower case. */
  readonly names: readonly string[];
  /** The names that its stack sees, which include the private aliases. Empty without a stack. */
  readonly stackNames: readonly string[];
  readonly name: string;
  readonly stack: string | undefined;
  readonly mode: 'vip' | 'dnsrr';
  readonly addresses: Family;
}

interface EndpointEntry {
  readonly id: string;
  readonly serviceId: string;
  readonly names: readonly string[];
  readonly active: boolean;
  readonly starting: boolean;
  readonly owedPorts: readonly number[];
  readonly addresses: Family;
}

interface Family {
  readonly v4: readonly string[];
  readonly v6: readonly string[];
}

/** A name to look for on one network. */
interface Search {
  readonly network: NetworkNames;
  readonly base: string;
}

const tasksPrefix = 'tasks.';

export class Zone {
  /** By gateway address. */
  readonly #askers = new Map<string, AskerRecord>();
  readonly #askersById = new Map<string, AskerRecord>();
  readonly #networks = new Map<string, NetworkNames>();
  readonly #services = new Map<string, NamedService>();
  readonly #endpoints = new Map<string, NamedEndpoint>();

  apply({ askers, networks, services, endpoints }: Changes): void {
    for (const id of askers?.removed ?? []) this.#removeAsker(id);
    for (const asker of askers?.put ?? []) this.#putAsker(asker);
    for (const id of networks?.removed ?? []) this.#describe(id, undefined);
    for (const network of networks?.put ?? []) this.#describe(network.id, network);
    for (const id of services?.removed ?? []) this.#removeService(id);
    for (const service of services?.put ?? []) this.#putService(service);
    for (const id of endpoints?.removed ?? []) this.#removeEndpoint(id);
    for (const endpoint of endpoints?.put ?? []) this.#putEndpoint(endpoint);
  }

  asker(address: string): AskerRecord | undefined {
    return this.#askers.get(address);
  }

  /**
   * Looks up a name on the asker's networks. Returns undefined if none of them has the name, and
   * empty lists if the name has no address.
   */
  addresses(asker: AskerRecord, name: string): Addresses | undefined {
    const networks = this.#networksOf(asker);
    const searches: Search[] = [];
    for (const { base, suffix } of splits(canonicalName(name))) {
      for (const network of networks)
        if (suffix === undefined || network.name === suffix) searches.push({ network, base });
    }
    const { id, member } = asker;
    if (member === undefined) return findFirst(searches, id);
    // The members of one database in several stacks find each other by a name that they all have.
    if (searches.some(({ network, base }) => network.isNameOf(base, asker)))
      return findFirst(searches, id) ?? findFirst(searches, id, member.stack);
    return findFirst(searches, id, member.stack) ?? findFirst(searches, id);
  }

  /** Whether the name is an alias or a hostname with a dot, which may also exist outside. */
  isPublicName(asker: AskerRecord, name: string): boolean {
    const plain = canonicalName(name);
    return plain.includes('.') && this.#networksOf(asker).some((network) => network.isChosenName(plain, asker));
  }

  /** Looks up a reverse name. Returns undefined if the address is on no network of the asker. */
  pointer(asker: AskerRecord, name: string): Pointer | undefined {
    const address = reverseAddress(canonicalName(name));
    if (address === undefined) return undefined;
    let ours = false;
    for (const network of this.#networksOf(asker)) {
      const found = network.nameOf(address);
      if (found !== undefined) return { kind: 'pointer', name: found };
      ours ||= network.covers(address);
    }
    return ours ? { kind: 'pointer', name: undefined } : undefined;
  }

  #networksOf(asker: AskerRecord): readonly NetworkNames[] {
    return asker.networks.flatMap((id) => this.#networks.get(id) ?? []);
  }

  #putAsker(asker: AskerRecord): void {
    this.#removeAsker(asker.id);
    this.#askers.set(asker.gateway, asker);
    this.#askersById.set(asker.id, asker);
  }

  #removeAsker(id: string): void {
    const old = this.#askersById.get(id);
    if (old === undefined) return;
    this.#askersById.delete(id);
    // Another container may already have the removed container's address.
    if (this.#askers.get(old.gateway) === old) this.#askers.delete(old.gateway);
  }

  #describe(id: string, network: NamedNetwork | undefined): void {
    this.#change(id, (names) => names.describe(network));
  }

  #putService(service: NamedService): void {
    this.#removeService(service.id);
    this.#services.set(service.id, service);
    for (const attachment of service.networks) {
      this.#change(attachment.networkId, (names) => names.addService(service, attachment));
    }
  }

  #removeService(id: string): void {
    for (const { networkId } of this.#services.get(id)?.networks ?? []) {
      this.#change(networkId, (names) => names.removeService(id));
    }
    this.#services.delete(id);
  }

  #putEndpoint(endpoint: NamedEndpoint): void {
    this.#removeEndpoint(endpoint.id);
    this.#endpoints.set(endpoint.id, endpoint);
    for (const { networkId, addresses } of endpoint.networks) {
      this.#change(networkId, (names) => names.addEndpoint(endpoint, addresses));
    }
  }

  #removeEndpoint(id: string): void {
    for (const { networkId } of this.#endpoints.get(id)?.networks ?? []) {
      this.#change(networkId, (names) => names.removeEndpoint(id));
    }
    this.#endpoints.delete(id);
  }

  /**
   * Changes the names of a network. Creates its entry if needed, because services and tasks may
   * arrive before their network.
   */
  #change(networkId: string, run: (names: NetworkNames) => void): void {
    const names = this.#networks.get(networkId) ?? new NetworkNames();
    run(names);
    if (names.isEmpty) this.#networks.delete(networkId);
    else this.#networks.set(networkId, names);
  }
}

/** The names of one network. */
class NetworkNames {
  /** The network's name, in lower case. Undefined until the network's record comes. */
  name: string | undefined;
  #label = '';
  #blocks: readonly Block[] = [];
  readonly #services = new Map<string, ServiceEntry>();
  readonly #endpoints = new Map<string, EndpointEntry>();
  readonly #servicesByName = new Index<ServiceEntry>();
  readonly #servicesByStackName = new Index<ServiceEntry>();
  readonly #endpointsByName = new Index<EndpointEntry>();
  readonly #endpointsByService = new Index<EndpointEntry>();
  readonly #byAddress = new Index<ServiceEntry | EndpointEntry>();

  get isEmpty(): boolean {
    return this.name === undefined && this.#services.size === 0 && this.#endpoints.size === 0;
  }

  describe(network: NamedNetwork | undefined): void {
    this.name = network === undefined ? undefined : canonicalName(network.name);
    this.#label = network?.name ?? '';
    this.#blocks = (network?.subnets ?? []).flatMap((subnet) => parseBlock(subnet) ?? []);
  }

  addService({ id, name, stack, mode }: NamedService, attachment: AliasedAddresses): void {
    const { aliases, privateAliases = [], addresses } = attachment;
    this.removeService(id);
    const names = [...new Set([name, ...aliases].map(canonicalName))];
    const stackNames = stack === undefined ? [] : [...new Set([...names, ...privateAliases.map(canonicalName)])];
    const entry: ServiceEntry = { id, name, stack, names, stackNames, mode, addresses: byFamily(addresses) };
    this.#services.set(id, entry);
    for (const each of names) this.#servicesByName.add(each, entry);
    for (const each of stackNames) this.#servicesByStackName.add(formatKey(stack, each), entry);
    for (const address of all(entry.addresses)) this.#byAddress.add(address, entry);
  }

  removeService(id: string): void {
    const entry = this.#services.get(id);
    if (entry === undefined) return;
    this.#services.delete(id);
    for (const each of entry.names) this.#servicesByName.remove(each, entry);
    for (const each of entry.stackNames) this.#servicesByStackName.remove(formatKey(entry.stack, each), entry);
    for (const address of all(entry.addresses)) this.#byAddress.remove(address, entry);
  }

  addEndpoint(endpoint: NamedEndpoint, addresses: readonly string[]): void {
    const { id, serviceId, names, active, starting, owedPorts = [] } = endpoint;
    this.removeEndpoint(id);
    const entry: EndpointEntry = { id, serviceId, names, active, starting, owedPorts, addresses: byFamily(addresses) };
    this.#endpoints.set(id, entry);
    for (const each of new Set(names.map(canonicalName))) this.#endpointsByName.add(each, entry);
    this.#endpointsByService.add(serviceId, entry);
    for (const address of all(entry.addresses)) this.#byAddress.add(address, entry);
  }

  removeEndpoint(id: string): void {
    const entry = this.#endpoints.get(id);
    if (entry === undefined) return;
    this.#endpoints.delete(id);
    for (const each of new Set(entry.names.map(canonicalName))) this.#endpointsByName.remove(each, entry);
    this.#endpointsByService.remove(entry.serviceId, entry);
    for (const address of all(entry.addresses)) this.#byAddress.remove(address, entry);
  }

  /** Looks up a name among those of one stack, or else among those that every asker sees. */
  find(name: string, askerId: string, stack?: string): Addresses | undefined {
    const services = this.#listServices(name, stack);
    if (services.length > 0) return this.#ofServices(services);
    if (name.startsWith(tasksPrefix)) {
      const behind = this.#listServices(name.slice(tasksPrefix.length), stack);
      if (behind.length > 0) return answer(this.#tasksOf(behind), ttl.task);
    }
    const endpoints = this.#listEndpoints(name, stack);
    if (endpoints.length === 0) return undefined;
    // A starting task has its name, because members of a quorum need each other to become healthy.
    // But tasks can share a hostname, and then the clients are better off with an active task.
    const hasActive = endpoints.some(({ active }) => active);
    const visible = endpoints.filter(({ active, starting, id }) => (hasActive ? active : starting) || id === askerId);
    return answer(
      visible.map(({ addresses }) => addresses),
      ttl.task,
    );
  }

  /** Whether the name leads to the asker itself, or to its service. */
  isNameOf(name: string, { id, member }: AskerRecord): boolean {
    const { stackNames = [] } = this.#services.get(member?.serviceId ?? '') ?? {};
    if (stackNames.includes(name)) return true;
    if (name.startsWith(tasksPrefix) && stackNames.includes(name.slice(tasksPrefix.length))) return true;
    return this.#endpoints.get(id)?.names.some((own) => canonicalName(own) === name) === true;
  }

  /** Whether a user has chosen the name. A task's first name, such as `web.1.ID`, is generated. */
  isChosenName(name: string, { member }: AskerRecord): boolean {
    if (member !== undefined && this.#listServices(name, member.stack).length > 0) return true;
    const isHostname = ({ names: [generated = ''] }: EndpointEntry) => canonicalName(generated) !== name;
    return this.#servicesByName.get(name).length > 0 || this.#endpointsByName.get(name).some(isHostname);
  }

  /**
   * Returns the name that has this address. The result ends with the network's name, so that it
   * resolves to this address even for a container on several networks.
   */
  nameOf(address: string): string | undefined {
    const [first] = this.#byAddress.get(address);
    const name = first === undefined ? undefined : 'mode' in first ? first.name : first.names[0];
    return name === undefined || this.#label === '' ? name : `${name}.${this.#label}`;
  }

  covers(address: string): boolean {
    return this.#blocks.some((block) => contains(block, address));
  }

  #listServices(name: string, stack: string | undefined): readonly ServiceEntry[] {
    return stack === undefined ? this.#servicesByName.get(name) : this.#servicesByStackName.get(formatKey(stack, name));
  }

  #listEndpoints(name: string, stack: string | undefined): readonly EndpointEntry[] {
    if (stack === undefined) return this.#endpointsByName.get(name);
    // A hostname with a dot is a site's domain, which a shared proxy may have as an alias.
    if (name.includes('.')) return [];
    return this.#endpointsByName.get(name).filter(({ serviceId }) => this.#services.get(serviceId)?.stack === stack);
  }

  #ofServices(services: readonly ServiceEntry[]): Addresses {
    // Networks of the host itself (macvlan, ipvlan) have no virtual IPs.
    const isVirtual = ({ mode, addresses }: ServiceEntry) => mode === 'vip' && all(addresses).length > 0;
    const virtual = services.filter(isVirtual).map(({ addresses }) => addresses);
    const direct = services.filter((service) => !isVirtual(service));
    const backends = listBackends(direct.flatMap(({ id }) => this.#endpointsByService.get(id)));
    return answer(
      [...virtual, ...backends.map(({ addresses }) => addresses)],
      direct.length > 0 ? ttl.task : ttl.virtual,
    );
  }

  #tasksOf(services: readonly ServiceEntry[]): readonly Family[] {
    return services.flatMap(({ id }) =>
      this.#endpointsByService.get(id).flatMap(({ active, addresses }) => (active ? [addresses] : [])),
    );
  }
}

/** A multimap that drops empty keys. */
class Index<V> {
  readonly #sets = new Map<string, Set<V>>();

  get(key: string): readonly V[] {
    const set = this.#sets.get(key);
    return set === undefined ? [] : [...set];
  }

  add(key: string, value: V): void {
    this.#sets.getOrInsertComputed(key, () => new Set()).add(value);
  }

  remove(key: string, value: V): void {
    const set = this.#sets.get(key);
    set?.delete(value);
    if (set?.size === 0) this.#sets.delete(key);
  }
}

function findFirst(searches: readonly Search[], askerId: string, stack?: string): Addresses | undefined {
  for (const { network, base } of searches) {
    const found = network.find(base, askerId, stack);
    if (found !== undefined) return found;
  }
  return undefined;
}

/** Joins a stack and a name. The length keeps two pairs apart, whatever characters they have. */
function formatKey(stack: string | undefined, name: string): string {
  return `${name.length} ${name}${stack ?? ''}`;
}

/** Returns the name in lower case, without the dot at the end. Names are compared in this form. */
export function canonicalName(name: string): string {
  return name.replace(/\.+$/, '').toLowerCase();
}

/**
 * Lists the ways to read a name: `a.b.c` may be that name on any network, or `a.b` on network `c`,
 * or `a` on network `b.c`.
 */
function splits(name: string): { readonly base: string; readonly suffix?: string }[] {
  const found: { base: string; suffix?: string }[] = [{ base: name }];
  for (let dot = name.lastIndexOf('.'); dot > 0; dot = name.lastIndexOf('.', dot - 1)) {
    found.push({ base: name.slice(0, dot), suffix: name.slice(dot + 1) });
  }
  return found;
}

function answer(families: readonly Family[], ttlSeconds: number): Addresses {
  return {
    kind: 'addresses',
    v4: [...new Set(families.flatMap(({ v4 }) => v4))],
    v6: [...new Set(families.flatMap(({ v6 }) => v6))],
    ttlSeconds,
  };
}

/**
 * Sorts addresses by family, and writes them in canonical form, as reverse lookups produce them.
 */
function byFamily(addresses: readonly string[]): Family {
  const parsed = addresses.flatMap((address) => parseAddress(address) ?? []);
  const of = (wanted: 4 | 6) =>
    parsed.filter(({ family }) => family === wanted).map(({ value }) => formatAddress(wanted, value));
  return { v4: of(4), v6: of(6) };
}

function all({ v4, v6 }: Family): readonly string[] {
  return [...v4, ...v6];
}

/**
 * Turns `5.1.0.10.in-addr.arpa` into `10.0.1.5`. Returns undefined unless the name stands for a
 * complete address.
 */
function reverseAddress(name: string): string | undefined {
  const [, labels = '', zone] = /^(.*)\.(in-addr|ip6)\.arpa$/.exec(name) ?? [];
  const turned = labels.split('.').toReversed();
  if (zone === 'in-addr') {
    const parsed = parseAddress(turned.join('.'));
    return parsed === undefined ? undefined : formatAddress(4, parsed.value);
  }
  if (zone !== 'ip6' || turned.length !== 32 || !turned.every((label) => /^[0-9a-f]$/.test(label))) return undefined;
  return formatAddress(6, BigInt(`0x${turned.join('')}`));
}
