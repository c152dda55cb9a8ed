import { describe, expect, test } from 'vitest';
import { overlaps, parseBlock } from '../values/ip.ts';
import { checkAddressPlan, planAddresses } from './address-plan.ts';
import { defaultClusterNetwork } from './network.ts';

const block = (text: string) => parseBlock(text) ?? { family: 4 as const, base: 0n, prefix: 0, size: 0n };
const eth0 = (cidr: string) => [{ name: 'eth0', cidr }];

describe('address plan', () => {
  test('without options, on a host elsewhere, is the default', () => {
    expect(planAddresses({}, eth0('203.0.113.7/24'))).toEqual({ ...defaultClusterNetwork, subnetSize: 22 });
  });

  test.each([
    [{}, '10.0.1.5/24', 22],
    [{}, '10.0.1.5/8', 24],
    [{ subnetSize: 24 }, '203.0.113.7/24', 24],
    [{ addressPools: ['10.0.0.0/9'] }, '203.0.113.7/24', 24],
    [{ addressPools: ['10.20.0.0/24'] }, '203.0.113.7/24', 24],
  ])('subnets are larger only if the pools hold 10,000 of them: %j on %s', (given, own, size) => {
    expect(planAddresses(given, eth0(own)).subnetSize).toBe(size);
  });

  test('defaults leave out the networks that the host is on', () => {
    const plan = planAddresses({}, [
      { name: 'eth0', cidr: '10.0.1.5/16' },
      { name: 'docker0', cidr: '10.249.0.1/16' },
    ]);
    expect(plan.addressPools[0]).toBe('10.1.0.0/16');
    expect(plan.addressPools.at(-1)).toBe('10.252.0.0/14');
    expect(plan.gatewayPools).toEqual(['10.248.0.0/16', '10.250.0.0/15']);
    const host = ['10.0.1.5/16', '10.249.0.1/16'].map((text) => parseBlock(text));
    for (const pool of [...plan.addressPools, ...plan.gatewayPools, plan.ingressPool]) {
      const block = parseBlock(pool);
      expect(host.some((own) => own !== undefined && block !== undefined && overlaps(own, block))).toBe(false);
    }
  });

  test.each([
    ['10.0.0.4/24', '10.0.0.0/16', '10.1.0.0/16'],
    ['10.0.1.20/24', '10.0.0.0/16', '10.1.0.0/16'],
    ['10.128.0.2/32', '10.128.0.0/16', '10.0.0.0/9'],
    ['10.248.3.2/24', '10.248.0.0/16', '10.0.0.0/9'],
    ['10.255.3.2/24', '10.255.0.0/16', '10.0.0.0/9'],
  ])('defaults on %s spare %s, also beside routes to all private addresses', (own, cloud, first) => {
    for (const routes of [[], ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16'].flatMap(eth0)]) {
      const { addressPools, gatewayPools, ingressPool } = planAddresses({}, eth0(own), routes);
      const pools = [...addressPools, ...gatewayPools, ingressPool];
      expect(pools.filter((pool) => overlaps(block(pool), block(cloud)))).toEqual([]);
      expect(addressPools[0]).toBe(first);
    }
  });

  test("the host's /16 is used if the user chooses it, or nothing else is left", () => {
    const given = { addressPools: ['10.0.128.0/17'], gatewayPools: ['10.0.64.0/18'], ingressPool: '10.0.1.0/24' };
    expect(planAddresses(given, eth0('10.0.0.4/24'))).toMatchObject(given);
    const crowded = ['10.0.0.4/8', '172.16.0.4/12', '192.168.0.4/24'].flatMap(eth0);
    expect(planAddresses({}, crowded).addressPools[0]).toBe('192.168.1.0/24');
  });

  test('a host that is on all of 10/8 gets another block', () => {
    const plan = planAddresses({}, eth0('10.3.4.5/8'));
    expect(plan.addressPools[0]).toMatch(/^192\.168\./);
    expect(plan.ingressPool).toBe('172.27.0.0/16');
  });

  test('defaults keep clear of what was asked for', () => {
    const plan = planAddresses({ addressPools: ['10.0.0.0/8'], gatewayPools: ['172.28.0.0/16'] }, []);
    expect(plan).toMatchObject({ gatewayPools: ['172.28.0.0/16'], ingressPool: '172.27.0.0/16' });
    expect(planAddresses({ addressPools: ['10.7.8.9/16'] }, []).addressPools).toEqual(['10.7.0.0/16']);
    expect(planAddresses({ gatewayPools: ['10.0.0.0/9'] }, []).addressPools).toEqual(['10.128.0.0/9']);
  });

  test.each([
    [{ addressPools: ['10.20.0.0'] }, 'invalid base pool "10.20.0.0": invalid CIDR address: 10.20.0.0'],
    [{ addressPools: ['10.20.0.0/26'] }, 'invalid CIDR: "10.20.0.0/26". Subnet size is too small: 24'],
    [{ addressPools: ['fd00::/48'] }, 'invalid base pool "fd00::/48": IPv4 is needed for --default-addr-pool'],
    [{ subnetSize: 30 }, 'subnet size is out of range: 30'],
    [{ dataPathPort: 80 }, 'VXLAN UDP port number is not in valid range (1024-49151): 80'],
    [
      { addressPools: ['10.20.0.0/16'], ingressPool: '10.20.3.0/24' },
      'address pools overlap: --default-addr-pool 10.20.0.0/16 and --ingress-pool 10.20.3.0/24',
    ],
  ])('%j is refused', (requested, message) => {
    expect(() => checkAddressPlan(requested)).toThrow(message);
  });

  test('defaults keep clear of what the host has routes to, as far as anything else is left', () => {
    const vpn = { name: 'wg0', cidr: '10.224.0.0/11' };
    const plan = planAddresses({}, eth0('203.0.113.7/24'), [vpn, { name: 'eth1', cidr: '10.8.0.0/24' }]);
    expect(plan.gatewayPools).toEqual(['172.28.0.0/14']);
    expect(plan.addressPools).not.toContain('10.0.0.0/8');
    expect(plan.addressPools.some((pool) => overlaps(block(pool), block('10.8.0.0/24')))).toBe(false);
    const all = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16'].map((cidr) => ({ name: 'wg0', cidr }));
    expect(planAddresses({}, eth0('203.0.113.7/24'), all)).toEqual({ ...defaultClusterNetwork, subnetSize: 22 });
    expect(planAddresses({}, eth0('10.248.0.1/14'), all).gatewayPools).toEqual(['172.28.0.0/14']);
  });

  test('a pool that the user chose may lie within a route', () => {
    const vpn = [{ name: 'wg0', cidr: '10.0.0.0/8' }];
    expect(planAddresses({ addressPools: ['10.77.0.0/16'] }, [], vpn).addressPools).toEqual(['10.77.0.0/16']);
  });

  test('a pool that the host is on is refused with the interface and the flag', () => {
    expect(() => planAddresses({ gatewayPools: ['192.168.0.0/16'] }, eth0('192.168.7.1/24'))).toThrow(
      'address pool 192.168.0.0/16 overlaps 192.168.7.0/24, which interface eth0 of this host is on: choose another with --gateway-pool',
    );
  });
});
