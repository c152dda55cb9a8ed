/**
 * Compares the connectivity that the store implies with probes from every container, every host and
 * outside: names, virtual IPs, task addresses, published ports, isolation and removed objects.
 */
import { containers } from './cluster.ts';
import type { Host, Hosts } from './hosts.ts';
import type { Answer, Probe, Probers } from './probers.ts';
import {
  type Endpoint,
  type HostPort,
  hostnameOf,
  networksOf,
  type Seen,
  type Service,
  type Truth,
  truth,
} from './truth.ts';

interface Expectation {
  readonly probe: Probe;
  readonly expected: string;
  readonly holds: (answer: Answer) => boolean;
}

/** Fixed by the image: nginx on 80 answers `HOSTNAME CLIENT`, on 9000/udp likewise. */
export const httpPort = 80;
export const udpPort = 9000;

/** What one container must see. */
function fromContainer(self: Endpoint, now: Truth, seen: Seen): readonly Expectation[] {
  const networks = [...self.addresses.keys()];
  const found = now.services.flatMap((service) => ofService(service, networks, now));
  const strange = now.services.filter((service) => networks.every((network) => !networksOf(service, now).has(network)));
  const gone = [...strange.flatMap(({ name }) => [name, `tasks.${name}`]), ...seen.namesGone(networks, now)];
  for (const name of new Set(gone)) found.push(unknown(name));
  for (const network of networks) {
    const suffix = `.${now.networks.get(network)}`;
    for (const name of seen.namesGone([network], now)) found.push(unknown(name + suffix));
    for (const address of seen.addressesGone(network, now)) found.push(...nobody(address));
  }
  return found;
}

/** Expectations for the service, as seen from a container on these networks. */
function ofService(service: Service, networks: readonly string[], now: Truth): Expectation[] {
  const all = networksOf(service, now);
  const views = networks.filter((network) => all.has(network)).map((network) => viewOf(service, network, now));
  if (views.length === 0) return [];
  return [...plainNames(service, views), ...views.flatMap((view) => onNetwork(service, view))];
}

/** A service on one network. */
interface View {
  readonly suffix: string;
  readonly names: readonly string[];
  /** The addresses that the service's name resolves to. */
  readonly addresses: readonly string[];
  readonly virtual: readonly string[];
  readonly tasks: readonly {
    readonly name: string;
    readonly hostname: string;
    readonly addresses: readonly string[];
  }[];
  /** All of its tasks, also those on other networks only. */
  readonly hostnames: ReadonlySet<string>;
}

function viewOf(service: Service, network: string, { endpoints, networks }: Truth): View {
  const own = endpoints.filter((endpoint) => endpoint.service === service.name);
  const here = own.filter(({ addresses }) => addresses.has(network));
  const tasks = here.map((task) => ({
    name: task.name,
    hostname: hostnameOf(task),
    addresses: task.addresses.get(network) ?? [],
  }));
  const virtual = service.dnsrr ? [] : (service.vips.get(network) ?? []);
  return {
    suffix: `.${networks.get(network)}`,
    names: [service.name, ...(service.aliases.get(network) ?? [])],
    addresses: service.dnsrr ? tasks.flatMap(({ addresses }) => addresses) : virtual,
    virtual,
    tasks,
    hostnames: new Set(own.map(hostnameOf)),
  };
}

/** An unqualified name resolves on one of the client's networks. */
function plainNames(service: Service, views: readonly View[]): readonly Expectation[] {
  const tasks = views.flatMap((view) => view.tasks.map(({ hostname }) => hostname));
  const names = new Set(views.flatMap((view) => view.names));
  return [
    ...[...names].flatMap((name) => {
      const named = views.filter((view) => view.names.includes(name));
      return resolves(name, ...named.map(({ addresses }) => addresses));
    }),
    ...resolves(`tasks.${service.name}`, ...views.map((view) => view.tasks.flatMap(({ addresses }) => addresses))),
    ...[...new Set(tasks)].flatMap((name) => {
      const all = views.flatMap((view) => view.tasks).filter(({ hostname }) => hostname === name);
      return resolves(name, ...all.map(({ addresses }) => addresses));
    }),
  ];
}

function onNetwork(service: Service, view: View): readonly Expectation[] {
  const { suffix, tasks, virtual } = view;
  const found = view.names.flatMap((name) => resolves(name + suffix, view.addresses));
  const all = tasks.flatMap(({ addresses }) => addresses);
  found.push(...resolves(`tasks.${service.name}${suffix}`, all));
  for (const address of virtual)
    found.push(...answersOne(address, view.hostnames), pointsTo(address, service.name + suffix));
  for (const { name, hostname, addresses } of tasks) {
    found.push(...resolves(hostname + suffix, addresses), ...resolves(name + suffix, addresses));
    for (const address of addresses)
      found.push(...answersOne(address, new Set([hostname])), pointsTo(address, name + suffix));
  }
  return found;
}

function answersOne(host: string, hostnames: ReadonlySet<string>): readonly Expectation[] {
  const none = hostnames.size === 0;
  const expected = none ? 'nobody' : `one of ${[...hostnames].join(' ')}`;
  const holds = (answer: Answer) => (none ? isNobody(answer) : hostnames.has(String(answer).split(' ')[0] ?? ''));
  const silent = none ? { silent: true as const } : {};
  return [
    { probe: { kind: 'http', host, port: httpPort, ...silent }, expected, holds },
    { probe: { kind: 'udp', host, port: udpPort, ...silent }, expected, holds },
  ];
}

/** A released address must not respond and must have no reverse record. */
function nobody(host: string): readonly Expectation[] {
  const expected = 'nobody, since it is gone';
  return [
    { probe: { kind: 'http', host, port: httpPort, silent: true }, expected, holds: isNobody },
    { probe: { kind: 'udp', host, port: udpPort, silent: true }, expected, holds: isNobody },
    {
      probe: { kind: 'dns', name: reverseName(host), type: 'PTR' },
      expected,
      holds: (answer) => answer === 'NXDOMAIN',
    },
  ];
}

export function isNobody(answer: Answer): boolean {
  return typeof answer === 'string' && /^(E[A-Z]+|TIMEOUT)$/.test(answer);
}

/** Both families; which of several networks' addresses are given is the server's choice. */
function resolves(name: string, ...choices: readonly (readonly string[])[]): readonly Expectation[] {
  return (['A', 'AAAA'] as const).map((type) => {
    const texts = choices.map((addresses) =>
      addresses
        .filter((one) => one.includes(':') === (type === 'AAAA'))
        .sort()
        .join(' '),
    );
    const holds = (answer: Answer) =>
      Array.isArray(answer) && texts.includes([...(answer as readonly string[])].sort().join(' '));
    return { probe: { kind: 'dns', name, type }, expected: texts.join(' or ') || 'no address', holds };
  });
}

function pointsTo(address: string, name: string): Expectation {
  const holds = (answer: Answer) => Array.isArray(answer) && answer.join() === name;
  return { probe: { kind: 'dns', name: reverseName(address), type: 'PTR' }, expected: name, holds };
}

function unknown(name: string): Expectation {
  const holds = (answer: Answer) => answer === 'NXDOMAIN';
  return { probe: { kind: 'dns', name, type: 'A' }, expected: 'NXDOMAIN', holds };
}

export function reverseName(address: string): string {
  if (!address.includes(':')) return `${address.split('.').reverse().join('.')}.in-addr.arpa`;
  const [before = '', after = ''] = address.split('::');
  const groups = (text: string) => text.split(':').filter(Boolean);
  const missing = Array<string>(8 - groups(before).length - groups(after).length).fill('0');
  const all = [...groups(before), ...missing, ...groups(after)].map((group) => group.padStart(4, '0'));
  return `${[...all.join('')].reverse().join('.')}.ip6.arpa`;
}

/** A host address at which published ports are probed. */
interface Entry {
  readonly node: string;
  readonly address: string;
}

/**
 * Published ports through `entries`; `client` is the source address that the container must see, if
 * predictable.
 */
function published(now: Truth, seen: Seen, entries: readonly Entry[], client?: string): readonly Expectation[] {
  const { services, endpoints } = now;
  const found = services.flatMap((service) => {
    const hostnames = endpoints.filter((endpoint) => endpoint.service === service.name).map(hostnameOf);
    return service.ports.flatMap((port) => {
      const from = port.source === 'preserve' ? client : undefined;
      return entries.map(({ address }) => onPort(address, port, hostnames, from));
    });
  });
  for (const { node, address } of entries) {
    for (const task of endpoints.filter((one) => one.node === node))
      for (const port of task.hostPorts) found.push(onPort(address, port, [hostnameOf(task)], client));
    for (const port of seen.portsGone(node, now)) found.push(onPort(address, port, []));
  }
  return found;
}

function onPort(
  host: string,
  { protocol, published: port }: HostPort,
  hostnames: readonly string[],
  client?: string,
): Expectation {
  // Hosts rate-limit ICMP port-unreachable replies.
  if (hostnames.length === 0)
    return protocol === 'udp'
      ? { probe: { kind: 'udp', host, port, silent: true }, expected: 'nobody', holds: isNobody }
      : { probe: { kind: 'http', host, port }, expected: 'a refusal', holds: (answer) => answer === 'ECONNREFUSED' };
  const expected = `one of ${hostnames.join(' ')}${client === undefined ? '' : `, client ${client}`}`;
  const holds = (answer: Answer) => {
    const [hostname = '', from = ''] = String(answer).split(' ');
    return hostnames.includes(hostname) && (client === undefined || from.replace('::ffff:', '') === client);
  };
  return { probe: { kind: protocol === 'udp' ? 'udp' : 'http', host, port }, expected, holds };
}

interface Round {
  readonly hosts: Hosts;
  /** The host whose API provides the expected state. */
  readonly ask: Host;
  /** The hosts to probe. */
  readonly alive: readonly Host[];
  readonly seen: Seen;
  readonly probers: Probers;
}

interface Location {
  readonly name: string;
  /** For {@link Probers}. */
  readonly netns: string | undefined;
  readonly expectations: readonly Expectation[];
}

/**
 * All probe sources with their expectations. Containers on the same host and networks share their
 * routes, so one probes everything and the others only their own service.
 */
async function locationsOf({ hosts, ask, alive, seen }: Round): Promise<readonly Location[]> {
  const now = await truth(ask);
  seen.note(now);
  const entries = alive.map(({ name, address }) => ({ node: name, address }));
  const pids = new Map((await Promise.all(alive.map((host) => containers(hosts, host)))).flatMap((map) => [...map]));
  const asked = new Set<string>();
  const inside = now.endpoints.map((endpoint) => {
    const networks = [...endpoint.addresses.keys()];
    const group = [endpoint.node, ...networks].join(' ');
    const isFirst = !asked.has(group);
    asked.add(group);
    return {
      name: `${endpoint.service} on ${endpoint.node}`,
      netns: `/proc/${pids.get(endpoint.taskId)}/ns/net`,
      expectations: isFirst
        ? [...fromContainer(endpoint, now, seen), ...published(now, seen, entries)]
        : now.services.filter(({ name }) => name === endpoint.service).flatMap((own) => ofService(own, networks, now)),
    };
  });
  return [
    ...inside,
    ...alive.map(({ name, namespace }) => ({
      name,
      netns: `/run/netns/${namespace}`,
      expectations: published(now, seen, [{ node: name, address: '127.0.0.1' }, ...entries]),
    })),
    { name: 'outside', netns: undefined, expectations: published(now, seen, entries, hosts.outside) },
  ];
}

/** Runs every probe once and returns the mismatches. */
async function mismatches(round: Round, limitMs: number): Promise<readonly string[]> {
  const locations = await locationsOf(round);
  round.probers.keep(new Set(locations.map(({ netns }) => netns)));
  const found = locations.map(async ({ name, netns, expectations }) => {
    const questions = expectations.map(({ probe }) => probe);
    try {
      const answers = await round.probers.ask(netns, questions, limitMs);
      return expectations.flatMap((one, at) =>
        mismatch(one, answers[at] ?? 'nothing').map((text) => `${name}: ${text}`),
      );
    } catch (error) {
      return [`${name}: ${(error as Error).message}`]; // its container has ended meanwhile
    }
  });
  return (await Promise.all(found)).flat();
}

function mismatch({ probe, expected, holds }: Expectation, answer: Answer): readonly string[] {
  if (holds(answer)) return [];
  const asked = probe.kind === 'dns' ? `${probe.type} ${probe.name}` : `${probe.host}:${probe.port}`;
  return [`${probe.kind} ${asked}: expected ${expected}, got ${JSON.stringify(answer)}`];
}

/**
 * The data plane may lag the store. The allowance is counted in rounds, which also slow down on a
 * busy machine. Each round doubles the probe timeout.
 */
const roundsMax = 5;

/** Throws if mismatches remain after the last round. */
export async function expectMatrix(round: Round): Promise<void> {
  let wrong: readonly string[] = [];
  for (let at = 0; at < roundsMax; at++) {
    wrong = await mismatches(round, 2_000 * 2 ** at);
    if (wrong.length === 0) return;
  }
  throw new Error(`${wrong.length} wrong after ${roundsMax} rounds:\n${wrong.slice(0, 30).join('\n')}`);
}
