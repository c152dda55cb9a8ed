/**
 * The tunnel on hosts that it shares with VPNs and firewalls. Their rules are set by hand, as those
 * programs set them. The link `vpn0` stands for a VPN's, and the switch is a client there too.
 */
import { spawn } from 'node:child_process';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { defined } from '../../../src/lib/defined.ts';
import { encryptedAtInit, type TunnelReport } from '../../../src/model/networks/data-path.ts';
import type { NetworkState } from '../../../src/model/networks/network.ts';
import type { NetworkProblem } from '../../../src/model/objects.ts';
import { must } from '../../e2e/hosts.ts';
import { isAll } from '../../support/tier.ts';
import { Lab, type LabNode, outside } from '../network-lab.ts';

const networks = { lan: '10.99.0.', vpn: '100.64.0.', ipv6: 'fd00:99::' };
const vpnClient = `${networks.vpn}9`;

interface Path {
  readonly over: keyof typeof networks;
  readonly isPlain?: boolean;
}

class TunnelLab extends Lab {
  /** Undefined: each node is alone, and has no routing rule. */
  path: Path | undefined;
  readonly keys = new Map<string, string | undefined>();

  override stateFor(node: LabNode): NetworkState {
    const state = super.stateFor(node);
    if (this.path === undefined) return { ...state, peers: new Map() };
    const { over, isPlain } = this.path;
    const underlayOf = ({ index }: LabNode) => `${networks[over]}${index}`;
    const peers = this.nodes
      .filter((other) => other !== node)
      .map((other) => {
        const tunnel = defined({ tunnelKey: this.keys.get(other.id) });
        return [other.id, { ...other.peer, underlay: underlayOf(other), ...tunnel }] as const;
      });
    const self = { ...node.self, underlay: underlayOf(node), ...(isPlain !== true && { tunnel: encryptedAtInit }) };
    return { ...state, self, peers: new Map(peers) };
  }
}

const lab = new TunnelLab('tscvpn', 2);
const [one, two] = lab.nodes;

const sh = (netns: string, script: string) => must('nsenter', [`--net=/run/netns/${netns}`, 'sh', '-ec', script]);
const onBoth = (script: string) => Promise.all(lab.nodes.map(({ netns, index }) => sh(netns, `N=${index}\n${script}`)));
const reportsOf = (node: LabNode) => node.call<readonly NetworkProblem[]>('reports');
const tunnelOf = (node: LabNode) => node.call<TunnelReport | undefined>('tunnel');
const inClear = async () => /packets (\d+)/.exec(await sh(lab.switch, 'nft list table bridge seen'))?.[1];
const foreignRules = () => onBoth(`ip -d rule | grep -v 'proto kernel' || true`);

async function connect(path: Path | undefined): Promise<void> {
  lab.path = path;
  await lab.tell();
  for (const node of lab.nodes) lab.keys.set(node.id, (await tunnelOf(node))?.key);
  await lab.tell();
}

/** An overlay, and a published port whose answer has to return through the other node. */
async function expectTraffic(): Promise<void> {
  await expect.poll(() => lab.get('w1', '10.1.0.12')).toBe('w2 10.1.0.11');
  await expect.poll(() => lab.askWeb(one.underlay)).toEqual([`w1 ${outside}`, `w2 ${outside}`]);
  for (const node of lab.nodes) await expect.poll(() => reportsOf(node)).toEqual([]);
}

beforeAll(async () => {
  for (const node of lab.nodes) node.env = { WHOLE: '1', TUNNEL: '1' };
  await lab.up(async () => {
    await sh(
      lab.switch,
      `ip link add br1 up type bridge; ip address add ${vpnClient}/24 dev br1
      for at in 1 2; do
        ip link add v$at type veth peer name vpn0 netns ${lab.prefix}h$at; ip link set v$at master br1 up
      done
      nft 'table bridge seen { chain pass { type filter hook forward priority 0; udp dport 4789 counter; }; }'`,
    );
    await onBoth(`ip link set vpn0 up; ip address add ${networks.vpn}$N/32 dev vpn0
      ip address add ${networks.ipv6}$N/64 dev eth0 nodad
      ip route add ${networks.vpn}0/24 dev vpn0 table 52; ip route add default dev vpn0 table 51820
      ip route add ${networks.lan}0/24 dev eth0 table 101`);
  });
  await lab.serveOutside();
  await lab.runWeb(...lab.nodes);
});

afterEach(async () => {
  await onBoth(`for pref in $(ip -d rule | grep -v 'proto kernel' | cut -d: -f1); do ip rule delete pref $pref; done
    for table in 'ip filter' 'inet other'; do nft "table $table {}; delete table $table"; done`);
});

afterAll(async () => {
  // This ends the DNS processes and wireguard-go.
  for (const node of lab.nodes) await node.call('destroy').catch(() => {});
  await lab.down();
});

const tailscale = `ip rule add pref 5210 fwmark 0x80000/0xff0000 lookup main
  ip rule add pref 5250 fwmark 0x80000/0xff0000 unreachable; ip rule add pref 5270 lookup 52
  nft 'table ip filter {
    chain ts-input { iifname != "vpn0" ip saddr 100.64.0.0/10 drop; }
    chain INPUT { type filter hook input priority 0; jump ts-input; }
  }'`;
const byTailscale = /^firewall: Tailscale's chain ts-input drops .* use a plain data path, or run/;
const reversePath = `nft 'table inet other { chain filter_PREROUTING {
  type filter hook prerouting priority filter + 10
  icmpv6 type { nd-router-advert, nd-neighbor-solicit } accept
  meta nfproto ipv6 fib saddr . mark . iif oif missing drop; }; }'`;

interface Row extends Path {
  readonly name: string;
  readonly rules: string;
  /** The problem, if they are added at this time. Absent: traffic passes. */
  readonly before?: RegExp;
  readonly after?: RegExp;
  /** The VPN has a route to its client. */
  readonly hasClient?: boolean;
}

const rows: readonly Row[] = [
  { name: 'Tailscale', over: 'lan', rules: tailscale, hasClient: true },
  {
    name: 'NetBird',
    over: 'lan',
    rules: `ip rule add pref 105 lookup main suppress_prefixlength 0
      ip rule add pref 110 not fwmark 0x1bd00 lookup 52`,
    hasClient: true,
  },
  {
    name: 'the table of a second interface',
    over: 'lan',
    rules: `ip rule add from ${networks.lan}$N lookup 101`,
    after: /^the routing rule "82: from 10\.99\.0\.\d lookup 101" comes before/,
  },
  {
    name: "wg-quick's default route",
    over: 'lan',
    rules: 'ip rule add not fwmark 51820 table 51820; ip rule add table main suppress_prefixlength 0',
    after: /^the routing rule "81: from all lookup main suppress_prefixlength 0" comes before/,
    hasClient: true,
  },
  { name: 'Tailscale, plain on its addresses', over: 'vpn', isPlain: true, rules: tailscale, hasClient: true },
  {
    name: 'Tailscale, on its addresses',
    over: 'vpn',
    rules: tailscale,
    before: byTailscale,
    after: byTailscale,
    hasClient: true,
  },
  { name: "firewalld's check of the reverse path", over: 'ipv6', rules: reversePath },
];

describe.each((['before', 'after'] as const).slice(isAll ? 0 : -1))('with its rules added %s ours', (when) => {
  test.for(rows)('traffic passes beside $name, or a problem has the line that mends it', async (row) => {
    await connect(when === 'before' ? undefined : row);
    await onBoth(row.rules);
    const [theirs, clear] = [await foreignRules(), await inClear()];
    if (when === 'before') await connect(row);
    await Promise.all(lab.nodes.map((node) => node.sync()));
    expect(await foreignRules()).toEqual(theirs);
    const problem = row[when];
    if (problem !== undefined) {
      expect(await lab.get('w1', '10.1.0.12')).toBe('no answer');
      for (const node of lab.nodes) {
        const reports = await reportsOf(node);
        expect(reports).toMatchObject([{ kind: 'tunnel', message: expect.stringMatching(problem) }]);
        await sh(node.netns, reports[0].commands.join(' && '));
      }
    }
    await expectTraffic();
    if (row.hasClient === true) {
      expect(await sh(one.netns, `ip route get ${vpnClient}`)).toContain(' dev vpn0 ');
      await expect.poll(() => lab.askWeb(`${networks.vpn}1`)).toEqual([`w1 ${vpnClient}`, `w2 ${vpnClient}`]);
    }
    expect((await inClear()) !== clear).toBe(row.isPlain === true);
  });
});

describe('an encrypted data path', () => {
  beforeAll(() => connect({ over: 'lan' }));
  const dropInput = (match: string) =>
    sh(two.netns, `nft 'table inet other { chain input { type filter hook input priority 0; ${match} drop; }; }'`);

  test('a node notices by itself a rule that refuses its packets, which is an obstacle', async () => {
    await sh(one.netns, `ip rule add to ${two.underlay} ipproto 17 prohibit`);
    await expect.poll(async () => (await tunnelOf(one))?.obstacle).toMatch(/rule "82: from all to .* prohibit"/);
    await sh(one.netns, (await reportsOf(one))[0].commands.join(' && '));
    await expect.poll(() => reportsOf(one)).toEqual([]);
  });

  test('a knock tells traffic from a mere handshake', async () => {
    await expect.poll(() => one.call('reach')).toBe('traffic');
    await dropInput('udp dport 4789');
    expect(await one.call('reach')).toBe('handshake');
  });

  test('VXLAN is not tracked, unless a firewall admits it only as a new connection', async () => {
    const tracked = async () => {
      await onBoth('conntrack -F');
      await expectTraffic();
      return (await onBoth('conntrack -L -p udp')).map((entries) => entries.includes('dport=4789'));
    };
    await expect.poll(tracked).toEqual([false, false]);
    await dropInput('udp dport 4789 ct state != new');
    await expect.poll(() => sh(two.netns, 'nft list set ip tsc untracked')).not.toContain('4789');
    await expect.poll(tracked).toEqual([false, true]);
  });

  test("a connection from a host to a task that ends with a reset soon leaves both hosts' tables", async () => {
    const { gateway } = lab.container('w2');
    await onBoth('sysctl -q net.netfilter.nf_conntrack_tcp_timeout_close=3600; conntrack -F');
    const ask = `const socket = net.connect(80, '${gateway}').on('data', () => socket.resetAndDestroy());
      socket.write('GET / HTTP/1.1\\r\\nHost: a\\r\\n\\r\\n')`;
    await must('nsenter', [`--net=/run/netns/${one.netns}`, process.execPath, '-e', ask]);
    await expect.poll(() => onBoth(`conntrack -L -p tcp -d ${gateway}`)).toEqual(['', '']);
  });

  test('the rules of 0.2.0 go after the new ones have come', async () => {
    const ours = await sh(one.netns, 'ip rule');
    await one.kill();
    const vxlan = 'iif lo ipproto 17 dport 4789-4790';
    const earlier = [`5447 ${vxlan} lookup 5449`, `5448 ${vxlan} unreachable`, '5453 nop'];
    await sh(
      one.netns,
      `${earlier.map((rule) => `ip rule add pref ${rule} protocol 2`).join('\n')}
      for pref in 83 84 86 87 88 89; do ip rule delete pref $pref; done`,
    );
    const monitor = spawn('nsenter', [`--net=/run/netns/${one.netns}`, 'ip', 'monitor', 'rule']);
    onTestFinished(() => void monitor.kill());
    let changes = '';
    monitor.stdout.on('data', (chunk) => (changes += chunk));
    // It listens once it has seen this.
    await expect
      .poll(() => sh(one.netns, 'ip rule add pref 9 nop; ip rule delete pref 9').then(() => changes))
      .not.toBe('');
    await one.open();
    const order = ['83', '84', '86', '87', '88', '89', 'Deleted 5453', 'Deleted 5448', 'Deleted 5447'];
    await expect.poll(() => changes.match(/^(Deleted )?\d\d+/gm)).toEqual(order);
    expect(await sh(one.netns, 'ip rule')).toBe(ours);
    await expectTraffic();
  });

  if (isAll)
    test('both nodes report a handshake that does not come, until it does', async () => {
      await connect(undefined);
      await dropInput('udp dport 2377 meta length > 0');
      await connect({ over: 'lan' });
      const stale = async () => (await Promise.all(lab.nodes.map(tunnelOf))).map((report) => report?.stale);
      expect(await stale()).toEqual([[], []]);
      await expect.poll(stale).toEqual([[two.id], [one.id]]);
      await sh(two.netns, 'nft delete table inet other');
      await expect.poll(stale).toEqual([[], []]);
    });
});

test.for(['ipv6', 'lan'] as const)(
  'over %s, no error quotes a rejected packet of the tunnel in clear',
  async (over) => {
    await connect({ over });
    await expectTraffic();
    const errors = 'oifname "eth0" icmp type 3 counter; oifname "eth0" icmpv6 type 1 counter;';
    await sh(
      two.netns,
      `nft 'table inet other {
      chain input { type filter hook input priority 0; udp dport 4789 counter reject; }
      chain late { type filter hook postrouting priority 0; ${errors} }
    }'`,
    );
    const counted = async () => {
      await lab.get('w1', '10.1.0.12');
      return (await sh(two.netns, 'nft list table inet other'))
        .match(/(?<=packets )\d+/g)
        ?.map((count) => count !== '0');
    };
    await expect.poll(counted).toEqual([true, false, false]);
  },
);

test("behind NAT, containers get no larger MTU than the internet's", async () => {
  await connect({ over: 'lan' });
  await sh(
    one.netns,
    `ip link set eth0 mtu 9001; ip address add 192.168.1.2/24 dev eth0; ip route add default via 192.168.1.1
    ip address delete ${one.underlay}/24 dev eth0`,
  );
  await one.sync();
  expect(await sh(one.netns, 'ip link show ing0')).toContain('mtu 1390');
});
