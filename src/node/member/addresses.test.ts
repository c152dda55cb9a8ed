import { describe, expect, test } from 'vitest';
import { addressDoubts, checkTunnelAddress, localAddress, nodeAddresses } from './addresses.ts';

const host = [
  ['lo', '127.0.0.1/8'],
  ['lo', '198.51.100.9/32'],
  ['eth0', '2001:db8::5/64'],
  ['eth0', '192.168.1.5/24'],
  ['eth1', '10.1.0.5/16'],
  ['eth1:1', '10.2.0.1/31'],
  ['wg0', 'fd00::1:5/64'],
].map(([name = '', cidr = '']) => ({ name, cidr, address: cidr.split('/')[0] ?? '' }));
const unset = { listenAddr: '', advertiseAddr: '' };
const chosen = (request: object) => nodeAddresses({ ...unset, advertiseAddr: 'eth0', ...request }, unset, host);

describe('the addresses of a node', () => {
  test.each([
    ['eth0', '192.168.1.5:2377'],
    ['eth1:4000', '10.1.0.5:4000'],
    ['lo', '127.0.0.1:2377'],
    ['wg0', '[fd00::1:5]:2377'],
    ['fd00::1:5', '[fd00::1:5]:2377'],
    ['[FD00:0::1:5]:4000', '[fd00::1:5]:4000'],
    ['203.0.113.7', '203.0.113.7:2377'],
    ['10.1.0.255', '10.1.0.255:2377'],
  ])('--advertise-addr %s is %s', (advertiseAddr, expected) => {
    expect(chosen({ advertiseAddr }).advertiseAddr).toBe(expected);
  });

  test('without a flag it is the address to listen on, or the only one of the host', () => {
    expect(chosen({ advertiseAddr: '', listenAddr: '10.1.0.5:4000' }).advertiseAddr).toBe('10.1.0.5:4000');
    expect(nodeAddresses(unset, unset, host.slice(0, 4))).toEqual({
      listenAddr: '0.0.0.0:2377',
      advertiseAddr: '192.168.1.5:2377',
    });
    expect(() => nodeAddresses(unset, unset, host)).toThrow('multiple addresses (192.168.1.5 on interface eth0 and');
  });

  const chooseAmong = (links: string) => {
    const own = `lo=127.0.0.1 ${links}`.trim().split(' ');
    const addresses = own.map((link) => link.split('=')).map(([name, address]) => ({ name, address, cidr: address }));
    return nodeAddresses(unset, unset, addresses).advertiseAddr;
  };

  test.each([
    ['docker0=172.17.0.1 eth0=192.0.2.1', '192.0.2.1:2377'],
    ['eth0=192.0.2.1 br-0123456789ab=172.18.0.1 virbr0=192.168.122.1 docker_gwbridge=172.19.0.1', '192.0.2.1:2377'],
    ['br0=192.0.2.1 podman0=10.88.0.1', '192.0.2.1:2377'],
    ['eth0=192.0.2.1 usb0=169.254.3.1', '192.0.2.1:2377'],
    ['eth0=2001:db8::5', '[2001:db8::5]:2377'],
    ['eth0=2001:db8::5 docker0=172.17.0.1 virbr0=192.168.122.1', '[2001:db8::5]:2377'],
    ['eth0=2001:db8::5 virbr0=192.168.122.1', '[2001:db8::5]:2377'],
    ['eth0=2001:db8::5 eth0=169.254.12.7', '[2001:db8::5]:2377'],
    ['docker0=172.17.0.1', '172.17.0.1:2377'],
    ['eth0=2001:db8::5 eth0=2001:db8::6 docker0=172.17.0.1', '172.17.0.1:2377'],
    ['eth0=169.254.3.1', '169.254.3.1:2377'],
  ])('a host with %s advertises %s', (links, expected) => {
    expect(chooseAmong(links)).toBe(expected);
  });

  test.each([
    [
      'eth0=192.0.2.1 docker0=172.17.0.1 wg0=10.0.0.1',
      'multiple addresses (192.0.2.1 on interface eth0 and 10.0.0.1 on interface wg0) - specify one with --advertise-addr',
    ],
    ['eth0=2001:db8::5 eth0=2001:db8::6', '2001:db8::6 on interface eth0) - specify one with --advertise-addr'],
    [Array.from({ length: 11 }, (_, at) => `eth${at}=10.0.${at}.1`).join(' '), 'eth7 and 3 more) - specify one with'],
    ['docker0=172.17.0.1 virbr0=192.168.122.1', '--advertise-addr. This host has 172.17.0.1 (docker0), 192.168.122.1'],
    ['', 'has none that leads to other hosts - specify one with --advertise-addr. This host has no address'],
  ])('a host with "%s" is asked for the flag', (links, message) => {
    expect(() => chooseAmong(links)).toThrow(message);
  });

  test('a node that advertises an IPv6 address listens on that family too', () => {
    expect(chosen({ advertiseAddr: 'wg0' }).listenAddr).toBe('[::]:2377');
  });

  test.each([
    ['eth1', '10.1.0.5'],
    ['eth1:1', '10.2.0.1'],
    ['10.1.0.5', '10.1.0.5'],
    ['fd00::1:5', 'fd00::1:5'],
    ['[fd00::1:5]', 'fd00::1:5'],
    ['', undefined],
  ])('--data-path-addr %j is %s', (dataPathAddr, expected) => {
    expect(chosen({ dataPathAddr }).dataPathAddr).toBe(expected);
  });

  test.each([
    ['0.0.0.0', 'the address of no host'],
    ['::', 'the address of no host'],
    ['224.0.0.1', 'a multicast address'],
    ['ff02::1', 'a multicast address'],
    ['255.255.255.255', 'a broadcast address'],
    ['192.168.1.255', 'the broadcast address of interface eth0'],
    ['fe80::1', 'a link-local address'],
    ['::ffff:192.168.1.5', 'an IPv4 address written as an IPv6 one'],
    ['fe80::1%eth0', 'neither an IP address nor an interface'],
    ['eth7', 'neither an IP address nor an interface'],
    ['192.168.1.5/24', 'neither an IP address nor an interface'],
  ])('%s is refused as %s, with the addresses of the host', (address, fault) => {
    for (const key of ['advertiseAddr', 'dataPathAddr']) {
      expect(() => chosen({ [key]: address })).toThrow(`"${address}" is ${fault}`);
      expect(() => chosen({ [key]: address })).toThrow('192.168.1.5 (eth0), 10.1.0.5 (eth1)');
    }
  });

  test('a port that cannot be is refused', () => {
    for (const port of [0, 65_536]) expect(() => chosen({ advertiseAddr: `eth0:${port}` })).toThrow('between 1 and');
    expect(() => chosen({ dataPathAddr: '10.1.0.5:4789' })).toThrow('--data-path-port');
  });
});

test.each([
  [{ advertiseAddr: 'tailscale0' }, '100.64.0.1 belongs to Tailscale'],
  [{ advertiseAddr: '100.64.0.2' }, 'add "--data-path plain"'],
  [{ advertiseAddr: 'eth0', dataPathAddr: 'tailscale0' }, '100.64.0.1 belongs to Tailscale'],
  [{ advertiseAddr: 'tailscale0', dataPathAddr: 'eth0' }, undefined],
  [{ advertiseAddr: 'eth0' }, undefined],
])('a tunnel with %j is refused because %s', (request, reason) => {
  const links = [
    ['tailscale0', '100.64.0.1'],
    ['vpn', '100.64.0.2'],
    ['vpn', 'fd7a:115c:a1e0::2'],
    ['eth0', '100.64.0.3'],
  ].map(([name, address]) => ({ name, address, cidr: `${address}/32` }));
  const addresses = nodeAddresses({ listenAddr: '', ...request }, { listenAddr: '0.0.0.0:2377' }, links);
  const check = expect(() => checkTunnelAddress(addresses, links));
  if (reason === undefined) check.not.toThrow();
  else check.toThrow(reason);
});

describe('doubts about addresses', () => {
  test.each([
    {},
    { advertiseAddr: '198.51.100.9' },
    { advertiseAddr: 'wg0', dataPathAddr: 'eth1' },
    { listenAddr: '192.168.1.5:4000' },
  ])('%j raises none', (request) => {
    expect(addressDoubts(chosen(request), host, 'n1')).toEqual([]);
  });

  test.each([
    [
      { advertiseAddr: '192.168.1.6' },
      true,
      /probably mistyped.*--force-new-cluster --advertise-addr 192\.168\.1\.5 --node n1"/,
    ],
    [{ dataPathAddr: '10.1.0.6' }, true, /data path address 10\.1\.0\.6.*--data-path-addr 10\.1\.0\.5$/],
    [{ advertiseAddr: '203.0.113.7' }, false, /right only behind NAT.*192\.168\.1\.5 \(eth0\)/],
    [{ advertiseAddr: '127.0.0.1' }, false, /other machines cannot reach/],
    [{ advertiseAddr: 'eth0:4000' }, false, /listens on 0\.0\.0\.0:2377/],
    [{ listenAddr: '10.1.0.5' }, false, /listens on 10\.1\.0\.5:2377/],
  ])('%j raises one; likely wrong: %s', (request, isLikelyWrong, message) => {
    expect(addressDoubts(chosen(request), host, 'n1')).toEqual([
      { isLikelyWrong, message: expect.stringMatching(message) },
    ]);
  });
});

test.each([
  ['0.0.0.0:2377', '127.0.0.1:2377'],
  ['[::]:4000', '127.0.0.1:4000'],
  ['10.1.0.5:2377', '10.1.0.5:2377'],
])('a manager that listens on %s reaches itself at %s', (listenAddr, expected) => {
  expect(localAddress(listenAddr)).toBe(expected);
});
