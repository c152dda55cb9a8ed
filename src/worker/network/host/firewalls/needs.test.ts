import { expect, test } from 'vitest';
import { emptyNetworkState } from '../../../../model/networks/network.ts';
import { iptablesChanges } from './admit.ts';
import { parseIptables } from './iptables.ts';
import { blocksOf, messageFor, needsOf, passesUntracked } from './needs.ts';
import { parseNft } from './nft.ts';

const node = (at: number, underlay = `10.0.0.${at}`) => ({
  nodeId: `n${at}`,
  underlay,
  gatewaySubnet: `172.28.${at}.0/24`,
  ingressAddress: `10.255.0.${at}`,
  dataPathPort: 4789,
  gatewayPools: ['172.28.0.0/14'],
  ingressPool: '10.255.0.0/16',
});

function needs(self = node(1), peers = [node(2), node(3)], networks = emptyNetworkState.networks) {
  const state = { ...emptyNetworkState, networks, peers: new Map(peers.map((peer) => [peer.nodeId, peer])) };
  return needsOf(self, state, {
    address: self.underlay,
    isLocal: true,
    innerMtu: 1450,
    device: 'eth1',
    uplink: 'eth0',
  });
}

const dataPath = needs().filter(({ kind }) => kind === 'port');

test.each([
  [[], true],
  [['INPUT -p udp -m udp --dport 4789 -j ACCEPT'], false],
  [['INPUT -p 17 -m multiport --dports 53,4000:5000 -j ACCEPT'], false],
  [['INPUT -p tcp -m tcp --dport 4789 -j ACCEPT'], true],
  [['INPUT -s 10.0.0.0/24 -j ACCEPT'], false],
  [['INPUT -s 10.0.0.2/32 -j ACCEPT'], true],
  [['INPUT -i eth+ -j ACCEPT'], false],
  [['INPUT -i eth0 -j ACCEPT'], true],
  [['INPUT ! -i eth0 -j ACCEPT'], false],
  [['INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT'], true],
  [['INPUT -m comment --comment "not \\" -j ACCEPT" -j LOG'], true],
  [['INPUT -j DROP', 'INPUT -j ACCEPT'], true],
  [['INPUT -j own', 'INPUT -j ACCEPT', 'own -j RETURN'], false],
  [['INPUT -g own', 'INPUT -j ACCEPT', 'own -j RETURN'], true],
  // What we cannot judge gives no warning.
  [['INPUT -m set --match-set nodes src -j ACCEPT'], false],
  [['INPUT -m set --match-set banned src -j DROP', 'INPUT -j ACCEPT'], false],
  [['INPUT -j own', 'INPUT -j ACCEPT', 'own -m addrtype --dst-type LOCAL -j RETURN', 'own -j DROP'], false],
])('iptables %j with the policy DROP blocks the data path: %s', (rules, isBlocked) => {
  const listing = ['-P INPUT DROP', '-P FORWARD ACCEPT', '-N own', ...rules.map((rule) => `-A ${rule}`)].join('\n');
  expect(blocksOf([parseIptables('iptables', listing)], dataPath).length > 0).toBe(isBlocked);
});

test('the printed iptables command waits for the lock, which the daemon takes to read the rules', () => {
  const [block] = blocksOf([parseIptables('iptables', '-P INPUT DROP')], dataPath);
  expect(messageFor(block)).toContain(': iptables -w -I INPUT -s 10.0.0.2,10.0.0.3 -p udp --dport 4789 -j ACCEPT');
});

test('a printed command opens a port only to the other nodes, and fits a report however many there are', () => {
  const firewalls = [
    ...['', '-N ufw-user-input', '-N INPUT_ZONES'].map((chain) => parseIptables('iptables', `-P INPUT DROP\n${chain}`)),
    nft('inet', [match({ meta: { key: 'iifname' } }, 'lo')]),
  ];
  const messages = (count: number) => {
    const peers = Array.from({ length: count }, (_, at) => node(100 + at, `192.168.100.${100 + at}`));
    const ports = needs({ ...node(1), managerPort: 2377 }, peers).filter(({ kind }) => kind === 'port');
    return blocksOf(firewalls, ports).map(messageFor);
  };
  expect(messages(2)).toEqual(Array(8).fill(expect.stringMatching(/192\.168\.100\.100[ ,]+192\.168\.100\.101/)));
  for (const count of [0, 50])
    expect(messages(count)).toEqual(Array(8).fill(expect.stringContaining('NODE_ADDRESSES')));
  expect(Math.max(...[5, 6, 7].flatMap(messages).map(({ length }) => length))).toBeLessThan(500);
});

test.each([
  ['INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT', true],
  ['INPUT -m conntrack --ctstate INVALID -j DROP', true],
  ['INPUT -p tcp -m tcp --dport 22 -m state --state NEW -j ACCEPT', true],
  ['INPUT -m conntrack --ctstate NEW,UNTRACKED -j ACCEPT', true],
  ['ufw-track-output -p udp -m conntrack --ctstate NEW -j ACCEPT', true],
  ['INPUT -s 10.0.0.3/32 -p udp -m udp --dport 4789 -m state --state NEW -j ACCEPT', false],
  ['INPUT -m conntrack --ctstate UNTRACKED -j DROP', false],
  ['OUTPUT -m conntrack ! --ctstate NEW,ESTABLISHED -j DROP', false],
])('beside the rule %s, VXLAN in the tunnel may go untracked: %s', (rule, may) => {
  const rulesets = [parseIptables('iptables', `-P INPUT DROP\n-P OUTPUT ACCEPT\n-N ufw-track-output\n-A ${rule}`)];
  const tunnel = { step: 'sealed', wanted: 'encrypted', turn: 1 };
  expect(passesUntracked(rulesets, needs({ ...node(1), tunnel }))).toBe(may);
  expect(passesUntracked(rulesets, needs())).toBe(false);
});

const [reject, ours] = [
  '-A FORWARD -j REJECT',
  '-A FORWARD -i ing0 -m comment --comment "tscluster: from nodes" -j ACCEPT',
];

const log = '-A FORWARD -m limit --limit 5/min -j LOG --log-prefix "dropped: "';

test('a rule of ours behind the logging is repeated before it, once', () => {
  const change = (...rules) =>
    iptablesChanges('iptables', rules.join('\n'), needs())
      .map((words) => words.join(' '))
      .filter((line) => line.includes('from nodes'));
  expect(change(log, ours, reject)).toEqual([expect.stringContaining('-I FORWARD 1 ')]);
  expect(change(ours, log, ours, reject)).toEqual([]);
});

test.each([
  [[], []],
  [['-P FORWARD DROP', log], ['-I FORWARD 1']],
  [[log, '-A FORWARD -d 192.0.2.0/24 -j DROP', log, '-A FORWARD -j NFLOG', reject], ['-I FORWARD 3']],
  [['-A FORWARD -i tscg+ -j LOG', log, reject], ['-I FORWARD 2']],
  [['-A FORWARD -p tcp -m tcp --dport 25 -j LOG', log, reject], ['-I FORWARD 2']],
  [[log], []],
  [[reject], ['-I FORWARD 1']],
  [['-A INPUT -i lo -j ACCEPT', '-A INPUT -m comment --comment "the rest" -j DROP'], ['-I INPUT 2']],
  [['-P FORWARD DROP', '-A FORWARD -d 192.0.2.0/24 -j DROP'], ['-I FORWARD 2']],
  [['-A FORWARD -i tscg+ -o eth1 -j DROP', ours, reject], ['-I FORWARD 3']],
  [['-A FORWARD -m mark --mark 0x40000 -j ACCEPT', reject], ['-I FORWARD 2']],
  [['-A FORWARD -i tscg+ -j DROP'], []],
  [['-A FORWARD -i tscg+ -p tcp -m tcp --dport 443 -j ACCEPT', reject], []],
  [['-N INPUT_ZONES', reject], []],
  [['-N DOCKER-USER', '-P FORWARD DROP'], ['-I DOCKER-USER']],
  [[ours], ['-D FORWARD']],
])('in the plain rules %j, only our links are admitted, and only past a general refusal: %j', (rules, places) => {
  const changes = iptablesChanges('iptables', rules.join('\n'), needs());
  const found = changes.map((words) => /-w (.*) -[io] (tscg\+|ing0) /.exec(words.join(' '))?.[1]);
  expect([...new Set(found)]).toEqual(places);
});

test.each([
  ['', 'iptables -w -I INPUT -i tscw+ -p udp --dport 4789 -j ACCEPT'],
  ['-N ufw-user-input', 'ufw allow in on tscw+ to any port 4789 proto udp'],
  ['-N INPUT_ZONES', 'firewall-cmd --zone=trusted --change-interface=tscw+'],
])('beside "%s", the command for what leaves the tunnel holds for later nodes too', (chain, command) => {
  const all = needs({ ...node(1), tunnel: { step: 'sealed', wanted: 'encrypted', turn: 1 } }, []);
  const blocks = blocksOf([parseIptables('iptables', `-P INPUT DROP\n${chain}`)], all);
  expect(messageFor(blocks.find(({ need }) => need.kind === 'tunnel'))).toContain(`: ${command}`);
});

const match = (left: object, right: unknown, op = '==') => ({ match: { op, left, right } });
const header = (protocol: string, field: string) => ({ payload: { protocol, field } });

function nft(family: string, expr: readonly object[], flags?: string) {
  const chain = { name: 'input', hook: 'input', policy: 'drop' };
  const rule = { chain: 'input', expr: [...expr, { counter: {} }, { accept: null }] };
  return parseNft(`${family} mine`, JSON.stringify({ nftables: [{ table: { flags } }, { chain }, { rule }] }));
}

test.each([
  [match(header('udp', 'dport'), { set: [53, { range: [4000, 5000] }] }), false],
  [match(header('udp', 'dport'), 4789, '!='), true],
  [match(header('tcp', 'dport'), 22, '!='), true],
  [match(header('udp', 'dport'), 1024, '>'), false],
  [match(header('ip', 'saddr'), { prefix: { addr: '10.0.0.0', len: 24 } }), false],
  [match(header('ip', 'saddr'), '@nodes'), false],
  [match(header('ip6', 'saddr'), '@nodes'), true],
  [match(header('ether', 'saddr'), '02:00:00:00:00:01'), false],
  [match(header('icmp', 'type'), 'echo-request'), true],
  [match({ meta: { key: 'l4proto' } }, { set: [1, 58] }), true],
  [match({ meta: { key: 'l4proto' } }, 17), false],
  [match({ ct: { key: 'state' } }, ['established', 'related'], 'in'), true],
  [{ xt: null }, false],
])('nftables that accepts only %j blocks the data path: %s', (statement, isBlocked) => {
  expect(blocksOf([nft('inet', [statement])], dataPath).length > 0).toBe(isBlocked);
});

test('a table of the other family, and a dormant one, block nothing', () => {
  const never = [match({ meta: { key: 'iifname' } }, 'lo')];
  expect(blocksOf([nft('ip6', never), nft('ip', never, 'dormant')], dataPath)).toEqual([]);
});

test('over IPv6, the ports and encrypted networks are judged and admitted with ip6tables', () => {
  const record = { id: 'a', name: 'a', driver: 'overlay', vni: 4097, subnets: [], internal: false } as const;
  const six = needs(
    node(1, 'fd00::1'),
    [node(2, 'fd00::2')],
    new Map([['a', { ...record, options: { encrypted: '' } }]]),
  );
  const listing = '-P INPUT DROP\n-N ufw6-before-input\n-N ufw6-user-input';
  expect(
    blocksOf([parseIptables('ip6tables', listing)], six).map((block) => messageFor(block).split('Run: ')[1]),
  ).toEqual([
    'for node in fd00::2; do ufw allow from $node to any port 4789 proto udp; done',
    'for node in fd00::2; do ufw allow from $node to any proto esp; done && for node in fd00::2; do ufw allow from $node to any port 4790 proto udp; done',
  ]);
  expect(iptablesChanges('ip6tables', listing, six).map((words) => words.join(' '))).toEqual([
    'ip6tables -w -I INPUT -p esp -m comment --comment tscluster: encrypted -j ACCEPT',
    'ip6tables -w -I INPUT -p udp --dport 4790 -m comment --comment tscluster: decrypted -j ACCEPT',
  ]);
});
