import { expect, test } from 'vitest';
import { parseAddress } from '../../client/address.ts';
import {
  addressOf,
  clusterObstacles,
  foundingObstacles,
  hostObstacle,
  isCurrent,
  listUnmetFlags,
  nextRole,
  nextShellAdvice,
  upgradeRank,
  vxlanObstacles,
} from './plan.ts';
import { parseFacts } from './scripts.ts';

const release = { version: '0.10.0+bbbb', packages: new Map([['amd64', {}]]) };
const factsOf = (lines: string) => parseFacts(`${lines}\nhostname a\narch amd64\nsystemd\naddress 192.0.2.1 eth0`);
const member = (NodeID: string) => ({ ServerVersion: release.version, Swarm: { NodeID, LocalNodeState: 'active' } });

test.each([
  ['address 172.17.0.1 docker0\naddress 2001:db8::1 eth0', [], '192.0.2.1'],
  ['address 10.0.0.1 eth1', [], undefined],
  ['address 10.0.0.1 eth1', ['eth0'], '192.0.2.1'],
  ['address 10.0.0.1 eth1', ['10.0.0.0/8'], '10.0.0.1'],
  ['address 2001:db8::1 eth0', ['2001:db8::/32'], '2001:db8::1'],
  ['', ['192.0.2.2', '192.0.2.1'], '192.0.2.1'],
  ['', ['eth7'], undefined],
  ['address 10.0.0.1 eth1\nadvertise 203.0.113.1', [], ''],
])('a host that also has %j, given %j, advertises %j', (lines, advertise, address) => {
  expect(addressOf(factsOf(lines), advertise)).toBe(address);
});

test.each([
  ['arch ', undefined, 'needs apt-get'],
  ['archive', undefined, 'not from the .deb'],
  ['', member('a'), 'not from the .deb'],
  ['package installed\nversion 0.11.0+aaaa', member('a'), 'newer than 0.10.0'],
  ['package installed\nversion 0.10.0+cccc', member('a'), 'none'],
  ['package half-configured', undefined, 'none'],
  ['package installed\nidentity', undefined, 'none'],
  ['package installed\nidentity', member('a'), 'none'],
])('the obstacle of a host with %j', (lines, info, text) => {
  expect(hostObstacle({ facts: factsOf(lines), info }, { release, advertise: [] }) ?? 'none').toContain(text);
});

test('a package that is not configured, or whose daemon is the old one, is not current', () => {
  const current = (status, info) =>
    isCurrent({ facts: factsOf(`package ${status}\nversion 0.10.0+bbbb`), info }, release);
  expect(current('installed', member('a'))).toBe(true);
  expect(current('installed\nunfinished', member('a'))).toBe(false);
  expect(current('unpacked', member('a'))).toBe(false);
  expect(current('installed', { ServerVersion: '0.10.0+aaaa' })).toBe(false);
});

test('a worker alone founds no cluster, and a new host takes no name of a node', () => {
  const host = { name: 'h', facts: factsOf('') };
  expect(clusterObstacles([{ ...host, info: member('a') }], []).join()).toContain('also name a manager');
  expect(clusterObstacles([host], [{ ID: 'x', Description: { Hostname: 'a' } }]).join()).toContain('that of node x');
  expect(clusterObstacles([host, { ...host, name: 'i' }], []).join()).toContain('is also that of h');
});

test.each([
  [1, 1, 'worker'],
  [1, 2, 'manager'],
  [2, 1, 'manager'],
  [3, 5, 'worker'],
])('with %i managers, the next of %i hosts is a %s', (managers, waiting, role) => {
  expect(nextRole(managers, waiting)).toBe(role);
});

test('the leader is upgraded after the other managers, and before the workers', () => {
  const nodes = [
    { ID: 'worker', Spec: { Role: 'worker' } },
    { ID: 'leader', Spec: { Role: 'manager' }, ManagerStatus: { Leader: true } },
    { ID: 'follower', Spec: { Role: 'manager' }, ManagerStatus: {} },
  ];
  expect(nodes.map(({ ID }) => upgradeRank({ info: member(ID) }, nodes))).toEqual([2, 1, 0]);
});

test('an address that a host lacks is named as such', () => {
  expect(hostObstacle({ facts: factsOf('') }, { release, advertise: ['eth9'] })).toContain('matches none');
});

test.each([
  ['address 100.64.0.1 tailscale0', ['tailscale0'], true],
  ['address 100.64.0.1 vpn\ntailscale 100.64.0.1', ['100.64.0.0/10'], true],
  ['address 100.64.0.1 tailscale0\nadvertise 100.64.0.1:2377', [], true],
  ['address 100.64.0.1 tailscale0\nadvertise tailscale0', [], true],
  ['address fd7a:115c:a1e0::1 tailscale0\nadvertise [fd7a:115c:a1e0::1]:2377', [], true],
  ['address fd7a:115c:a1e0::1 tailscale0', ['fd7a::/16'], true],
  ['address 100.64.0.1 tailscale0\ntailscale 100.64.0.1', ['eth0'], false],
  ['address 100.64.0.1 eth1', ['eth1'], false],
  ['address 100.64.0.1 eth1\naddress 100.99.0.1 tailscale0', ['eth1'], false],
])('a host with %j, given %j, founds only a plain cluster: %s', (lines, advertise, isRefused) => {
  const obstacles = (dataPath) => foundingObstacles([{ name: 'h', facts: factsOf(lines) }], { advertise, dataPath });
  for (const dataPath of [undefined, 'encrypted'])
    expect(obstacles(dataPath)).toEqual(isRefused ? [expect.stringContaining('"--data-path plain"')] : []);
  expect(obstacles('plain')).toEqual([]);
});

test.each([
  ['ssh://a,ssh://b,ssh://a', 'export TSCLUSTER_HOST=ssh://a,ssh://b'],
  ['ssh://admin@host1:2222', 'export TSCLUSTER_HOST=ssh://admin@host1:2222'],
  ['ssh://admin@[2001:db8::1]', "export TSCLUSTER_HOST='ssh://admin@[2001:db8::1]'"],
  ['tcp://host1:2376', undefined],
])('the last line for the manager %s is %s', (url, line) => {
  expect(nextShellAdvice(url.split(',').map(parseAddress))?.split('\n').at(-1)).toBe(line);
});

test.each([
  ['bound 0x12B5', {}, undefined, true],
  ['bound 0x12B6', {}, undefined, true],
  ['bound 0x12B6', {}, { DataPathPort: 4789 }, false],
  ['bound 0x2118', {}, undefined, false],
  ['bound 0x12B5', { dataPathPort: 4800 }, undefined, false],
  ['bound 0x12B5', { dataPathPort: 4800 }, { DataPathPort: 4789 }, true],
  ['bound 0x12B5', {}, { DataPathPort: 4800 }, false],
  ['bound 0x12B5', { takeDataPathPort: true }, undefined, false],
  ['bound 0x12B5\nbound 0x12B6\nused 4789', {}, undefined, false],
  ['bound 0x12B5\nused 4800\nleftover 4800', {}, undefined, true],
])('a host with %j, given %j, for the cluster %j, stops if it is new: %s', (lines, network, cluster, stops) => {
  const host = { name: 'h', facts: factsOf(lines) };
  expect(vxlanObstacles([host], { network }, cluster)).toHaveLength(stops ? 1 : 0);
  expect(vxlanObstacles([{ ...host, info: member('a') }], { network }, cluster)).toEqual([]);
});

test('a pool is warned of only if the cluster lacks it', () => {
  const warn = (pool) =>
    listUnmetFlags({ network: { defaultAddrPool: [pool] } }, { DefaultAddrPool: ['10.7.0.0/16', '10.8.0.0/16'] });
  expect(warn('10.7.1.1/16')).toEqual([]);
  expect(warn('10.9.0.0/16')).toEqual([expect.stringMatching(/^--default-addr-pool .* keeps 10.7.0.0/)]);
});
