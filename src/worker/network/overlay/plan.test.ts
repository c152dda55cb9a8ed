import { describe, expect, test } from 'vitest';
import { emptyNetworkState, type NetworkState, type TaskRecord } from '../../../model/networks/network.ts';
import { changesOf, emptyNamespace, isNothing } from '../kernel/state.ts';
import { changeOf, viewOf, wholeTable } from '../kernel/table.ts';
import type { Desired, SandboxRecord } from '../parts.ts';
import { portName } from './names.ts';
import { networksInUse, planNetwork, remoteEntries } from './plan.ts';

const network = {
  id: 'n1aaaaaaaaaaaaaaaaaaaaaaa',
  name: 'app',
  driver: 'overlay' as const,
  vni: 4097,
  subnets: [{ subnet: '10.0.1.0/24', gateway: '10.0.1.1' }],
  internal: false,
  options: {},
};
const self = {
  nodeId: 'here',
  underlay: '192.168.0.1',
  gatewaySubnet: '172.28.1.0/24',
  ingressAddress: '10.255.0.1',
  dataPathPort: 4789,
  gatewayPools: ['172.28.0.0/14'],
  ingressPool: '10.255.0.0/16',
};
const there = {
  nodeId: 'there',
  underlay: '192.168.0.2',
  gatewaySubnet: '172.28.2.0/24',
  ingressAddress: '10.255.0.2',
};

const on = (address: string) => [{ networkId: network.id, addresses: [address] }];
const endpoint = (taskId: string, nodeId: string, address: string, active = true): TaskRecord => ({
  taskId,
  nodeId,
  serviceId: 'web',
  names: [],
  attachments: on(address),
  active,
});
const sandbox = (taskId: string, address: string): SandboxRecord => ({
  taskId,
  mode: 'own',
  netns: `tsc-${taskId}`,
  gateway: '172.28.1.2',
  attachments: on(address),
  hostPorts: [],
  nameservers: [],
});
const web = {
  id: 'web',
  name: 'web',
  mode: 'vip' as const,
  networks: [{ networkId: network.id, addresses: ['10.0.1.2/24'], aliases: [] }],
  ports: [],
};

function desired(sandboxes: readonly SandboxRecord[], endpoints: readonly TaskRecord[]): Desired {
  const state: NetworkState = {
    ...emptyNetworkState,
    self,
    peers: new Map([['there', there]]),
    networks: new Map([[network.id, network]]),
    tasks: new Map(endpoints.map((one) => [one.taskId, one])),
    services: new Map([['web', web]]),
  };
  return { sandboxes: new Map(sandboxes.map((one) => [one.taskId, one])), state };
}

const underlay = { address: self.underlay, isLocal: true, innerMtu: 1450 };
function planOf(wanted: Desired, more: Partial<typeof network> = {}) {
  const record = { ...network, ...more };
  const remote = remoteEntries(record, self, wanted.state);
  return planNetwork(record, self, { desired: wanted, prefix: 'tsc', underlay, bridgeNetfilter: true, remote });
}
const rulesOf = (wanted: Desired) => planOf(wanted).tables.map(wholeTable).join('');

const local = sandbox('t1', '10.0.1.11/24');
const port = portName('t1', network.id);
const both = desired(
  [local],
  [
    endpoint('t1', 'here', '10.0.1.11/24'),
    endpoint('t2', 'there', '10.0.1.12/24'),
    endpoint('t3', 'there', '10.0.1.13/24', false),
  ],
);

describe('the plan of a network', () => {
  test('knows endpoints elsewhere, active or not, and never virtual addresses or gateways', () => {
    const keys = [...planOf(both).state.entries.keys()];
    expect(keys.filter((key) => key.startsWith('neigh'))).toEqual([
      'neigh 10.0.1.12 dev vx4097',
      'neigh 10.0.1.13 dev vx4097',
    ]);
    expect(keys.filter((key) => key.startsWith('addr'))).toEqual([
      'addr 10.0.1.1/24 dev br0',
      'addr 10.0.1.2/32 dev br0',
    ]);
  });

  test('names nodes as the kernel does', () => {
    const { state, sandboxes } = both;
    const peers = new Map([['there', { ...there, underlay: 'FD00:0:0::2' }]]);
    const { entries } = planOf({ sandboxes, state: { ...state, peers } }).state;
    expect(entries.get('fdb 02:42:0a:00:01:0c dev vx4097 self')).toBe('dst fd00::2 permanent');
  });

  test('puts active endpoints only behind a virtual address', () => {
    expect(rulesOf(both)).toMatch(/dnat to numgen inc mod 2 map \{ 0 : 10\.0\.1\.1[12], 1 : 10\.0\.1\.1[12] \}/);
    expect(rulesOf(both)).not.toContain('10.0.1.13');
  });

  test('leaves out one that should be here and is not, and refuses connections when none is left', () => {
    const rules = rulesOf(desired([sandbox('other', '10.0.1.40/24')], [endpoint('t1', 'here', '10.0.1.11/24')]));
    expect(rules).toContain('add element ip tsc refused { 10.0.1.2 }');
    expect(rules).not.toContain('dnat');
  });

  test('takes the packet size from the option, else what the underlay leaves', () => {
    const mtuOf = (options: Record<string, string>) =>
      planOf(both, { options }).state.links.get('br0')?.attributes.get('mtu');
    expect(mtuOf({})).toBe('1450');
    expect(mtuOf({ 'com.docker.network.driver.mtu': '1300' })).toBe('1300');
    expect(mtuOf({ 'com.docker.network.driver.mtu': 'x' })).toBe('1450');
  });

  test('gives an encrypted network its own port, and packets that leave room for ESP', () => {
    const { state } = planOf(both, { options: { encrypted: '' } });
    expect(state.links.get('vx4097')?.identity).toContain('dstport 4790');
    expect(state.links.get('br0')?.attributes.get('mtu')).toBe('1416');
  });

  test('is wanted only where a container is on the network', () => {
    expect(networksInUse(both).map(({ id }) => id)).toEqual([network.id]);
    expect(networksInUse(desired([], [endpoint('t2', 'there', '10.0.1.12/24')]))).toEqual([]);
  });

  test('makes no link anew that an earlier version has made', () => {
    expect(planOf(both).ports.map(({ name, alias }) => [name, alias])).toEqual([['va2743f8c', 'tsc:7eef9086']]);
  });
});

describe('changes', () => {
  const before = planOf(both).state;

  test('of a network that is new make everything', () => {
    const { missing, added } = changesOf(before, emptyNamespace);
    expect(missing).toEqual(['lo', 'br0', 'vx4097', port]);
    expect(added.ip).toEqual([
      'link set lo up',
      'link add br0 type bridge forward_delay 0 mcast_snooping 0',
      'link set br0 mtu 1450',
      'link set br0 address 02:42:0a:00:01:01',
      'link set br0 up',
      'link set vx4097 mtu 1450',
      'link set vx4097 master br0',
      'link set vx4097 type bridge_slave hairpin off learning off flood off',
      'link set vx4097 up',
      `link add ${port} mtu 1450 type veth peer name eth0 address 02:42:0a:00:01:0b mtu 1450 netns tsc-t1`,
      `link set ${port} mtu 1450`,
      `link set ${port} master br0`,
      `link set ${port} type bridge_slave hairpin on learning off flood off`,
      `link set ${port} up`,
      'addr replace 10.0.1.1/24 dev br0',
      'addr replace 10.0.1.2/32 dev br0',
      'neigh replace 10.0.1.12 dev vx4097 lladdr 02:42:0a:00:01:0c nud permanent',
      'neigh replace 10.0.1.13 dev vx4097 lladdr 02:42:0a:00:01:0d nud permanent',
    ]);
    expect(added.bridge).toEqual([
      `fdb replace 02:42:0a:00:01:0b dev ${port} master static`,
      'fdb replace 02:42:0a:00:01:0c dev vx4097 self dst 192.168.0.2 permanent',
      'fdb replace 02:42:0a:00:01:0c dev vx4097 master static',
      'fdb replace 02:42:0a:00:01:0d dev vx4097 self dst 192.168.0.2 permanent',
      'fdb replace 02:42:0a:00:01:0d dev vx4097 master static',
    ]);
  });

  test('of what is right already are none', () => {
    expect(isNothing(changesOf(planOf(both).state, before))).toBe(true);
  });

  test('for one more container complete the guard instead of replacing it, and touch nothing else', () => {
    const more = planOf(desired([local, sandbox('t4', '10.0.1.14/24')], [...both.state.tasks.values()]));
    const { missing, stale, removed } = changesOf(more.state, before);
    expect([missing, stale, removed]).toEqual([[portName('t4', network.id)], [], { ip: [], bridge: [] }]);
    const [guard, observed] = [more.tables[0], planOf(both).tables[0]];
    if (guard === undefined || observed === undefined) throw new Error('no guard');
    expect(changeOf(guard, viewOf(observed))).toBe(
      `add element bridge tsc own4 { ${portName('t4', network.id)} . 02:42:0a:00:01:0e . 10.0.1.14 }\n`,
    );
  });

  test('for an endpoint that goes take its entries away', () => {
    const fewer = desired([local], [endpoint('t1', 'here', '10.0.1.11/24'), endpoint('t2', 'there', '10.0.1.12/24')]);
    const { added, removed } = changesOf(planOf(fewer).state, before);
    expect(added).toEqual({ ip: [], bridge: [] });
    expect(removed).toEqual({
      ip: ['neigh delete 10.0.1.13 dev vx4097'],
      bridge: ['fdb delete 02:42:0a:00:01:0d dev vx4097 self', 'fdb delete 02:42:0a:00:01:0d dev vx4097 master'],
    });
  });

  test('for an endpoint that moves to another node change one entry', () => {
    const third = { ...there, nodeId: 'third', underlay: '192.168.0.3' };
    const { sandboxes, state } = both;
    const tasks = new Map(state.tasks).set('t2', endpoint('t2', 'third', '10.0.1.12/24'));
    const moved = { sandboxes, state: { ...state, tasks, peers: new Map([...state.peers, ['third', third]]) } };
    const { added, removed } = changesOf(planOf(moved).state, before);
    expect(added).toEqual({
      ip: [],
      bridge: ['fdb replace 02:42:0a:00:01:0c dev vx4097 self dst 192.168.0.3 permanent'],
    });
    expect(removed).toEqual({ ip: [], bridge: [] });
  });

  test('for a link that was not completed make it again, with its entries', () => {
    const links = new Map([...before.links, [port, { identity: '', attributes: new Map<string, string>() }]]);
    const { stale, missing, added } = changesOf(before, { ...before, links });
    expect([stale, missing]).toEqual([[port], [port]]);
    expect(added.bridge).toEqual([`fdb replace 02:42:0a:00:01:0b dev ${port} master static`]);
  });

  test('of the VXLAN port make the device again, with all entries', () => {
    const vxlan = { identity: 'vxlan id 4097 dstport 8472 local 192.168.0.1 nolearning proxy', attributes: new Map() };
    const { stale, missing, added } = changesOf(before, {
      ...before,
      links: new Map([...before.links, ['vx4097', vxlan]]),
    });
    expect([stale, missing]).toEqual([['vx4097'], ['vx4097']]);
    expect(added.ip.filter((line) => line.startsWith('neigh replace'))).toHaveLength(2);
  });

  test('of the packet size change both ends of a pair', () => {
    const smaller = planOf(both, { options: { 'com.docker.network.driver.mtu': '1300' } }).state;
    expect(changesOf(smaller, before).resized).toEqual([{ netns: 'tsc-t1', device: 'eth0', mtu: '1300' }]);
  });
});
