import { describe, expect, test } from 'vitest';
import type { NetworkState, PeerRecord, SelfRecord, TaskRecord } from '../../../model/networks/network.ts';
import type { HostPort, IngressPort } from '../../../model/values/ports.ts';
import { type TableView, viewOf } from '../kernel/table.ts';
import type { SandboxRecord } from '../parts.ts';
import { overlapProblems, planHost } from './links-and-routes.ts';
import { hostTable, hostTable6 } from './nftables.ts';
import { claimKey, serviceOwner } from './port-binding.ts';

const self: SelfRecord = {
  nodeId: 'n1',
  underlay: '10.0.0.1',
  gatewaySubnet: '172.28.1.0/24',
  ingressAddress: '10.255.0.1',
  dataPathPort: 4789,
  gatewayPools: ['172.28.0.0/14'],
  ingressPool: '10.255.0.0/16',
};
const peer = (number: number): PeerRecord => ({
  nodeId: `n${number}`,
  underlay: `10.0.0.${number}`,
  gatewaySubnet: `172.28.${number}.0/24`,
  ingressAddress: `10.255.0.${number}`,
});
const sandbox = (taskId: string, at: number, hostPorts: readonly HostPort[] = []): SandboxRecord => ({
  taskId,
  mode: 'own',
  netns: `ns-${taskId}`,
  gateway: `172.28.1.${at}`,
  attachments: [],
  hostPorts,
  nameservers: [],
});
const endpoint = (taskId: string, node: number, at: number, active = true): TaskRecord => ({
  taskId,
  nodeId: `n${node}`,
  serviceId: 'web',
  names: [],
  attachments: [],
  gateway: `172.28.${node}.${at}`,
  active,
});
const port = (published: number, more: Partial<IngressPort> = {}): IngressPort => ({
  protocol: 'tcp',
  published,
  target: 80,
  source: 'preserve',
  ...more,
});

interface World {
  readonly sandboxes?: readonly SandboxRecord[];
  readonly endpoints?: readonly TaskRecord[];
  readonly ports?: readonly IngressPort[];
  readonly self?: SelfRecord;
  readonly peers?: readonly PeerRecord[];
}

function desiredOf({ sandboxes = [], endpoints = [], ports = [], peers = [peer(2), peer(3)], self: me = self }: World) {
  const state: NetworkState = {
    version: 1,
    self: me,
    peers: new Map(peers.map((one) => [one.nodeId, one])),
    networks: new Map(),
    tasks: new Map(endpoints.map((one) => [one.taskId, one])),
    services: new Map([['web', { id: 'web', name: 'web', mode: 'vip', networks: [], ports }]]),
  };
  return { sandboxes: new Map(sandboxes.map((one) => [one.taskId, one])), state };
}

const underlay = { address: '10.0.0.1', isLocal: true, innerMtu: 1450 };
const planOf = (world: World, internal: readonly string[] = []) =>
  planHost(world.self ?? self, { desired: desiredOf(world), internal: new Set(internal), underlay });

function tableOf(
  world: World,
  more: {
    refused?: ReadonlySet<string>;
    internal?: readonly string[];
    view?: TableView;
    recentlyRouted?: Set<string>;
  } = {},
) {
  const desired = desiredOf(world);
  const { links, marks, macs } = planOf(world, more.internal);
  const { refused = new Set<string>(), view, recentlyRouted } = more;
  return hostTable({ self: world.self ?? self, desired, links, marks, macs, refused, view, recentlyRouted }).plan;
}

/** What a set holds, `key : value`. */
function elements(world: World, set: string, more: Parameters<typeof tableOf>[1] = {}): readonly string[] {
  return [...(tableOf(world, more).elements.get(set) ?? [])].map(([key, value]) =>
    value === '' ? key : `${key} : ${value}`,
  );
}

function rulesOf(world: World, published: string): readonly string[] {
  const plan = tableOf(world);
  const name = plan.elements.get('ingress_ports')?.get(published)?.replace('goto ', '') ?? '';
  return plan.branches.get(name) ?? [];
}

const both = [endpoint('a', 1, 5), endpoint('b', 2, 6)];

describe('a published port leads', () => {
  test('to active endpoints here and on nodes that are known, in turn', () => {
    const world = {
      sandboxes: [sandbox('a', 5)],
      endpoints: [...both, endpoint('c', 3, 7, false), endpoint('d', 9, 8)],
      ports: [port(8080)],
    };
    expect(rulesOf(world, 'tcp . 8080')).toEqual([
      'meta l4proto tcp dnat ip to numgen inc mod 2 map { 0 : 172.28.1.5 . 80, 1 : 172.28.2.6 . 80 }',
    ]);
  });

  test('to each task on the port of its own release, which is the one that its node admits', () => {
    const ports = [port(8080), port(8080, { protocol: 'udp' })];
    const ownPorts = { routes: {}, routedPorts: [], ports: [port(8080, { target: 8000 })] };
    const world = { sandboxes: [sandbox('a', 5)], endpoints: [{ ...both[0], ownPorts }, both[1]], ports };
    expect(rulesOf(world, 'tcp . 8080')[0]).toContain('{ 0 : 172.28.1.5 . 8000, 1 : 172.28.2.6 . 80 }');
    expect(rulesOf(world, 'udp . 8080')[0]).toContain('{ 0 : 172.28.1.5 . 80, 1 : 172.28.2.6 . 80 }');
    expect(elements(world, 'admitted')).toEqual(['tcp . 8000', 'udp . 80'].map((one) => `172.28.1.5 . ${one}`));
  });

  test('to no task of this node whose container is not here', () => {
    expect(rulesOf({ endpoints: both, ports: [port(8080)] }, 'tcp . 8080')).toEqual([
      'meta l4proto tcp dnat to 172.28.2.6:80',
    ]);
  });

  test('to no address outside the subnet of its node: it would leave by the default route', () => {
    const odd = { ...endpoint('b', 2, 6), gateway: '8.8.8.8' };
    expect(elements({ endpoints: [odd], ports: [port(8080)] }, 'ingress_ports')).toEqual([]);
  });

  test('with `local` to tasks of this node only, with `masquerade` through a mark', () => {
    const world = {
      sandboxes: [sandbox('a', 5)],
      endpoints: both,
      ports: [port(1, { source: 'local' }), port(2, { source: 'masquerade' })],
    };
    expect(rulesOf(world, 'tcp . 1')).toEqual(['meta l4proto tcp dnat to 172.28.1.5:80']);
    expect(rulesOf(world, 'tcp . 2')[0]).toBe('meta l4proto tcp ct mark set 0x54600000');
  });

  test('nowhere without endpoints, and is refused then', () => {
    expect(elements({ ports: [port(8080)] }, 'ingress_ports')).toEqual([]);
    expect(elements({ ports: [port(8080)] }, 'reserved_ports')).toEqual(['tcp . 8080']);
  });

  test('nowhere and is not refused either when another program has it', () => {
    const refused = new Set([claimKey(serviceOwner('web'), { protocol: 'tcp', port: 8080 })]);
    const world = { endpoints: both, ports: [port(8080), port(8081)] };
    expect(elements(world, 'reserved_ports', { refused })).toEqual(['tcp . 8081']);
    expect(elements(world, 'ingress_ports', { refused })).toHaveLength(1);
  });

  test('on one address of the host only when it names one', () => {
    const world = { endpoints: both, ports: [port(8080, { hostIp: '10.0.0.1' }), port(8081, { hostIp: '0.0.0.0' })] };
    expect(elements(world, 'reserved_ports_ip')).toEqual(['10.0.0.1 . tcp . 8080']);
    expect(elements(world, 'reserved_ports')).toEqual(['tcp . 8081']);
  });
});

test('host-mode ports lead to their container', () => {
  const ports = [
    { port: 53, protocol: 'udp', target: 5353 },
    { port: 80, protocol: 'tcp', target: 8080, hostIp: '127.0.0.1' },
  ];
  const world = { sandboxes: [sandbox('a', 5, ports)] };
  expect(elements(world, 'host_ports')).toEqual(['udp . 53 : 172.28.1.5 . 5353']);
  expect(elements(world, 'host_ports_ip')).toEqual(['127.0.0.1 . tcp . 80 : 172.28.1.5 . 8080']);
});

test('connections that come back to where they began are masqueraded', () => {
  const world = { sandboxes: [sandbox('a', 5)], endpoints: both, ports: [port(8080)] };
  expect(elements(world, 'loops')).toEqual(['172.28.1.5 . 172.28.1.5', '10.0.0.2 . 172.28.2.6']);
});

describe('other nodes may send', () => {
  const world = {
    sandboxes: [sandbox('a', 5)],
    endpoints: [endpoint('a', 1, 5, false)],
    ports: [port(8080), port(9, { source: 'local' })],
  };
  test('to published ports of containers here, also while these are withdrawn as backends', () => {
    expect(elements(world, 'admitted')).toEqual(['172.28.1.5 . tcp . 80']);
  });

  test('to what they could before while a container without a record is here, and no longer', () => {
    const view = viewOf(tableOf(world));
    expect(elements({ sandboxes: [sandbox('a', 5)] }, 'admitted', { view })).toEqual(['172.28.1.5 . tcp . 80']);
    expect(elements({ sandboxes: [sandbox('b', 6)] }, 'admitted', { view })).toEqual([]);
    expect(elements({ ...world, ports: [] }, 'admitted', { view })).toEqual([]);
  });

  test('to a port that has recently had a route, but not to a published port that went with it', () => {
    const ownPorts = { routes: {}, routedPorts: [3000], ports: [] };
    const view = viewOf(tableOf({ ...world, endpoints: [{ ...endpoint('a', 1, 5), ownPorts }] }));
    const routed = '172.28.1.5 . tcp . 3000';
    expect(elements({ ...world, ports: [] }, 'admitted', { view, recentlyRouted: new Set([routed]) })).toEqual([
      routed,
    ]);
    expect(elements({ ...world, ports: [] }, 'admitted', { view })).toEqual([]);
  });
});

test("containers are kept away from the managers' ports at every address", () => {
  const peers = [{ ...peer(2), managerPort: 2377 }, { ...peer(3), managerPort: 2400, underlay: 'fd00::3' }, peer(4)];
  expect(elements({ peers }, 'managers')).toEqual(['2377', '2400']);
  expect(tableOf({ peers }).chains.get('forward')).toContain(
    'iifname "tscg*" tcp dport @managers reject with tcp reset',
  );
});

test('the VXLAN port is guarded in the family of the underlay, with every node in it', () => {
  expect(elements({}, 'nodes')).toEqual(['10.0.0.2', '10.0.0.3']);
  expect(hostTable6(self, desiredOf({}))).toBeUndefined();
  const over6 = { ...self, underlay: 'fd00::1' };
  const six = { self: over6, peers: [{ ...peer(2), underlay: 'FD00:0::2' }] };
  expect(elements(six, 'nodes')).toEqual([]);
  expect(tableOf(six).chains.get('guard')?.join('\n')).not.toContain('4789');
  const table6 = hostTable6(over6, desiredOf(six));
  expect([...(table6?.elements.get('nodes')?.keys() ?? [])]).toEqual(['fd00::2']);
});

describe('the plan of the namespace', () => {
  test('gives each peer a route, a table and a rule of the number of its address in the ingress pool', () => {
    const { entries } = planOf({ sandboxes: [sandbox('a', 5)], peers: [peer(2)] }).state;
    const lines = (noun: string) =>
      [...entries].filter(([key]) => key.startsWith(noun)).map(([key, value]) => `${key} ${value}`.trimEnd());
    expect(lines('route')).toEqual([
      'route unreachable 172.28.1.0/24 proto 116',
      'route 10.255.0.2 proto 116 dev ing0',
      'route 172.28.2.0/24 proto 116 via 10.255.0.2 dev ing0 onlink',
      'route default table 1414529026 proto 116 via 10.255.0.2 dev ing0 onlink',
      expect.stringMatching(/^route 172\.28\.1\.5 proto 116 dev tscg[0-9a-f]{8}$/),
    ]);
    expect(lines('rule')).toEqual([
      'rule pref 86 not fwmark 0x54500000/0xfff00000 goto 89 protocol 2',
      'rule pref 87 to 172.28.1.0/24 lookup 254 protocol 2',
      'rule pref 88 fwmark 0x54500002 lookup 1414529026 protocol 2',
      'rule pref 89 nop protocol 2',
    ]);
  });

  test('gives a peer beyond what marks can count a route, but no mark', () => {
    const far = { ...peer(2), ingressAddress: '10.250.0.2' };
    expect([...planOf({ self: { ...self, ingressPool: '10.0.0.0/8' }, peers: [far] }).marks]).toEqual([]);
  });

  test('leaves the source address of the link between nodes to routing behind NAT', () => {
    const context = { desired: desiredOf({}), internal: new Set<string>(), underlay: { ...underlay, isLocal: false } };
    expect(planHost(self, context).state.links.get('ing0')?.identity).toMatch(/dstport 4789 nolearning$/);
  });

  test('makes no gateway link anew that an earlier version has made', () => {
    const [link] = planOf({ sandboxes: [sandbox('a', 5)] }).links;
    expect([link?.name, link?.alias]).toEqual(['tscgca978112', 'tsc:e5b8b86c']);
  });
});

test('an encrypted network sends nothing in clear, whatever the policies of the host are', () => {
  const { sandboxes, state } = desiredOf({});
  const record = { id: 'app', name: 'app', driver: 'overlay' as const, vni: 4097, subnets: [], internal: false };
  const sealOf = (options: Record<string, string>, me = self) => {
    const desired = { sandboxes, state: { ...state, networks: new Map([['app', { ...record, options }]]) } };
    const { plan } = hostTable({ self: me, desired, ...planOf({ self: me }), refused: new Set(), view: undefined });
    return [plan, hostTable6(me, desired)].map((table) => table?.chains.get('seal')?.[1]);
  };
  const rule = 'udp dport 4790 oifname != "tscw*" rt ipsec missing drop';
  expect(sealOf({ encrypted: '' })).toEqual([rule, undefined]);
  expect(sealOf({ encrypted: '' }, { ...self, underlay: 'fd00::1' })).toEqual([rule, rule]);
  expect(sealOf({})).toEqual([undefined, undefined]);
});

test('a network of the host itself (macvlan, ipvlan) is meant to be where the host is', () => {
  const networkOf = (driver: 'overlay' | 'macvlan' | 'ipvlan') => {
    const subnets = [{ subnet: '192.168.1.0/24', gateway: '192.168.1.1' }];
    return { id: driver, name: driver, driver, vni: 0, subnets, internal: false, options: {} };
  };
  const { sandboxes, state } = desiredOf({});
  const networks = new Map((['overlay', 'macvlan', 'ipvlan'] as const).map((driver) => [driver, networkOf(driver)]));
  const routes = [{ dst: '192.168.1.0/24', dev: 'eth0', protocol: 'kernel' }];
  const problems = overlapProblems({ sandboxes, state: { ...state, networks } }, routes);
  expect(problems.map(({ networkId }) => networkId)).toEqual(['overlay']);
});

test("the host's own routes are found in the way, ours are not", () => {
  const route = (dst: string, dev: string, protocol = 'static') => ({ dst, dev, protocol });
  const check = (...routes: ReturnType<typeof route>[]) =>
    overlapProblems(desiredOf({}), routes).map(({ message }) => message);
  expect(
    check(route('172.28.2.0/24', 'ing0', '116'), route('172.28.1.5', 'tscg12345678'), route('192.168.0.0/16', 'eth0')),
  ).toEqual([]);
  expect(check(route('172.28.1.5', 'if8')), 'a link that has just gone').toEqual([]);
  expect(check(route('172.16.0.0/12', 'vpn0'))).toEqual([
    "the gateway pool 172.28.0.0/14 overlaps this host's route to 172.16.0.0/12 of vpn0: hosts there may be out of reach; choose another with --gateway-pool at init",
  ]);
});
