import { expect, test } from 'vitest';
import { admitCommands } from './probe-firewall.ts';

test.each([
  ['0', 'sysctl -w net.ipv4.ip_forward=1'],
  ['1', 'iptables -w -I FORWARD -i ing0 -j ACCEPT'],
])('where ip_forward is %s, the remedy for a host that does not forward is "%s"', async (value, command) => {
  const chain = { family: 'ip', table: 'filter', name: 'FORWARD', hook: 'forward', type: 'filter' };
  const kernel = {
    read: async () => JSON.stringify({ nftables: [{ chain }] }),
    setting: async (path: string) => (path === 'ipv4/ip_forward' ? value : undefined),
  };
  const need = { kind: 'links', family: 'ipv4', hook: 'forward', openings: [{ name: 'from nodes', from: 'ing0' }] };
  expect((await admitCommands(kernel, [need])).forwarding).toEqual([command]);
});
