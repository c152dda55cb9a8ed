import { expect, test } from 'vitest';
import type { Kernel } from '../kernel/kernel.ts';
import { staleFlows, type UdpPort } from './udp-flows.ts';

const addresses = '1: lo    inet 127.0.0.1/8 scope host lo\n2: eth0    inet 10.0.0.1/24 scope global eth0\n';
const dns = { protocol: 'udp', port: 53, targets: ['172.20.0.2:5353'] };

async function deleted(to: string, target: string, ports: readonly UdpPort[], former: readonly UdpPort[] = []) {
  const [[address, port], [from, fromPort]] = [to.split(':'), target.split(':')];
  const flow = `udp      17 29 src=10.0.0.9 dst=${address} sport=4000 dport=${port} [UNREPLIED] src=${from} dst=10.0.0.9 sport=${fromPort} dport=4000 mark=0 use=1\n`;
  const kernel = { read: async (program: string) => (program === 'ip' ? addresses : flow + flow) };
  return (await staleFlows(kernel as unknown as Kernel, ports, former)).map((args) => args.join(' '));
}

test('a flow that began before its port was published is deleted, by one command for all senders', async () => {
  expect(await deleted('10.0.0.1:53', '10.0.0.1:53', [dns])).toEqual([
    '-D -p udp --orig-dst 10.0.0.1 --orig-port-dst 53 --reply-src 10.0.0.1 --reply-port-src 53',
  ]);
});

test.each([
  ['from the host itself', '127.0.0.1:53', '127.0.0.1:53', [dns], []],
  ['to the service that had the port before', '10.0.0.1:53', '172.20.0.7:5353', [dns], []],
  ['to a former target port', '10.0.0.1:53', '172.20.0.2:53', [dns], []],
  ['to a port that is no longer published', '10.0.0.1:53', '172.20.0.2:5353', [], [dns]],
])('a flow %s is deleted', async (_, to, target, ports, former) => {
  expect(await deleted(to, target, ports, former)).toHaveLength(1);
});

test.each([
  ['that reaches a target', '10.0.0.1:53', '172.20.0.2:5353', [dns]],
  ['to that port of another host', '10.0.0.8:53', '10.0.0.8:53', [dns]],
  ["to the containers' resolver", '127.0.0.11:53', '172.20.0.1:10053', [dns]],
  ['to another address than the published one', '127.0.0.1:53', '127.0.0.1:53', [{ ...dns, hostIp: '10.0.0.1' }]],
  ['that another program translates', '10.0.0.1:54', '172.17.0.2:54', [dns]],
])('a flow %s stays', async (_, to, target, ports) => {
  expect(await deleted(to, target, ports)).toEqual([]);
});
