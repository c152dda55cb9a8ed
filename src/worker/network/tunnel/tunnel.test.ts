import { mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { seededRandom } from '../../../lib/random.ts';
import {
  checkTunnelPort,
  type DataPathOrder,
  tunnelKeyPattern,
  tunnelPort,
} from '../../../model/networks/data-path.ts';
import {
  emptyNetworkState,
  type NetworkState,
  type PeerRecord,
  type SelfRecord,
} from '../../../model/networks/network.ts';
import { tunnelLink } from '../kernel/tunnel-link.ts';
import { detourProblem } from './detour.ts';
import { greetingMs, type Handshakes, staleMs, staleOf, withLatest } from './handshakes.ts';
import { KeyFile, pairOf } from './key.ts';
import { peerSections, peersOf, rulesOf, tunnelGuards, tunnelTable } from './plan.ts';

const self = { nodeId: 'self', underlay: '10.0.0.1', dataPathPort: 4789 } as SelfRecord;

function stateOf(...peers: readonly Partial<PeerRecord>[]): NetworkState {
  return { ...emptyNetworkState, self, peers: new Map(peers.map((peer, at) => [`${at}`, peer as PeerRecord])) };
}

const sealed = { step: 'sealed', wanted: 'encrypted', turn: 1 } as const;

/** What nftables does with a whole UDP packet: the first rule that matches decides. */
function passes(order: DataPathOrder, hook: string, { link, port }: { link: string; port: number }): boolean {
  const [, ...rules] = tunnelGuards(self, order).chains.get(hook) ?? expect.fail(hook);
  const syntax =
    /^(.)ifname (!= |== )?"(\w+)(\*?)" (?:udp dport \{ (.*) \} |(meta l4proto 50 |frag .* ))?(accept|drop)$/;
  for (const rule of rules) {
    const [, side, operator, name, wildcard, ports, otherKind, verdict] = syntax.exec(rule) ?? expect.fail(rule);
    expect(side).toBe(hook === 'output' ? 'o' : 'i');
    const isLink = (wildcard === '' ? link === name : link.startsWith(name)) !== (operator === '!= ');
    const isPort = ports?.split(', ').includes(String(port)) ?? true;
    if (isLink && isPort && otherKind === undefined) return verdict === 'accept';
  }
  return true;
}

test("the public key is that of RFC 7748's example", () => {
  const secret = Buffer.from('77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a', 'hex');
  const { key } = pairOf(secret.toString('base64'));
  expect(Buffer.from(key, 'base64').toString('hex')).toBe(
    '8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a',
  );
});

test('a key is kept for root alone, and a damaged one is replaced', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'tunnel-key-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const first = await new KeyFile(dir, seededRandom(1)).load();
  expect(statSync(join(dir, 'tunnel.key')).mode & 0o777).toBe(0o600);
  expect(await new KeyFile(dir, seededRandom(2)).load()).toEqual(first);
  writeFileSync(join(dir, 'tunnel.key'), first.secret.slice(0, 20));
  const second = await new KeyFile(dir, seededRandom(2)).load();
  expect(second.key).toMatch(tunnelKeyPattern);
  expect(second.key).not.toBe(first.key);
});

test('an address stays with its key until that node is down', () => {
  const [owner, claimant] = ['owner', 'claimant'].map((tunnelKey) => ({ underlay: '10.0.0.2', tunnelKey }));
  const present = new Map([['owner', '10.0.0.2']]);
  expect(peersOf(self, stateOf(owner, claimant), present)).toEqual(present);
  expect(peersOf(self, stateOf(claimant, owner), present)).toEqual(present);
  expect([...peersOf(self, stateOf(claimant, { ...owner, down: true }), present).keys()]).toEqual(['claimant']);
});

test("a node without a key, and an earlier member with the node's own address, are no peers", () => {
  const state = stateOf({ underlay: '10.0.0.2' }, { underlay: self.underlay, tunnelKey: 'earlier' });
  expect(peersOf(self, state, new Map()).size).toBe(0);
});

test('an unchanged peer is not written, so it keeps the endpoint that WireGuard has learned', () => {
  const wanted = new Map(Object.entries({ same: '10.0.0.2', moved: 'fd00::3' }));
  const lines = peerSections(wanted, new Map(Object.entries({ same: '10.0.0.2', moved: 'fd00::4' })));
  expect(lines.filter((line) => /^(PublicKey|Endpoint)/.test(line))).toEqual([
    'PublicKey = moved',
    'Endpoint = [fd00::3]:2377',
  ]);
});

test.each([
  ['listen', 'encrypted', [82], false],
  ['send', 'encrypted', [83, 84], false],
  ['sealed', 'encrypted', [83, 84], true],
  ['send', 'plain', [83, 84, 85, 81], false],
  ['listen', 'plain', [], false],
] as const)('at %s on the way to %s a node has the rules %j', (step, wanted, rules, isSealed) => {
  const order = { step, wanted, turn: 1 };
  expect([...rulesOf(self, order).keys()]).toEqual(rules);
  for (const hook of ['input', 'output'])
    for (const port of [4789, 4790]) expect(passes(order, hook, { link: 'eth0', port })).toBe(!isSealed);
});

test.each(['input', 'output'])('the seal of %s lets VXLAN pass in the tunnel and within the host', (hook) => {
  for (const link of [tunnelLink('self'), 'lo']) expect(passes(sealed, hook, { link, port: 4789 })).toBe(true);
  expect(passes(sealed, hook, { link: 'eth0', port: tunnelPort })).toBe(true);
});

test("the tunnel leads a peer neither to the host's other ports nor to the networks behind it", () => {
  const link = tunnelLink('self');
  expect(passes(sealed, 'input', { link, port: 53 })).toBe(false);
  for (const port of [53, 4789]) expect(passes(sealed, 'forward', { link, port })).toBe(false);
  expect(passes(sealed, 'forward', { link: 'eth0', port: 53 })).toBe(true);
});

test.each(['send', 'sealed'] as const)('at %s, VXLAN has no route in clear while the device is gone', (step) => {
  const rules = [...rulesOf(self, { ...sealed, step })].sort(([one], [other]) => one - other);
  const vxlan = 'iif lo ipproto 17 dport 4789-4790';
  // The kernel goes on to the next rule if a table has no route.
  expect(rules.map(([, rule]) => rule)).toEqual([`${vxlan} lookup ${tunnelTable}`, `${vxlan} unreachable`]);
});

/** Looks at one peer. The wall clock is `aheadMs` ahead of the monotonic one. */
function lookAt(known: Handshakes, atS: number, monotonic: number, aheadMs = 1e12): Handshakes {
  return withLatest(known, new Map([['peer', atS]]), { now: monotonic + aheadMs, monotonic });
}

test('a handshake is stale after three minutes, whatever the wall clock does meanwhile', () => {
  const stepped = lookAt(lookAt(new Map(), 1e9, 0), 1e9, 15_000, 2e12);
  expect([staleMs - 1, staleMs].map((at) => staleOf(stepped, at))).toEqual([[], ['peer']]);
  expect(staleOf(lookAt(stepped, 1e9 + staleMs / 1000, staleMs), 2 * staleMs - 1)).toEqual([]);
  expect(staleOf(lookAt(new Map(), 2e9, 0), staleMs)).toEqual(['peer']);
});

test('a peer that is new, or was down, has time to greet', () => {
  const whileDown = withLatest(lookAt(new Map(), 1e9, 0), new Map(), { now: 0, monotonic: 0 });
  for (const atS of [0, 1e9]) {
    const back = lookAt(whileDown, atS, 1e6);
    expect([greetingMs - 1, greetingMs].map((ms) => staleOf(back, 1e6 + ms))).toEqual([[], ['peer']]);
  }
});

test('a line that would be cut, or that a shell would misread, is not printed', () => {
  const rule = (text: string) => ({ preference: 7, text, table: '9' });
  for (const early of [[rule('from all oif a;b lookup 9')], Array(20).fill(rule('from all lookup 9'))])
    expect(detourProblem({ address: 'fd00::2', table: '9' }, early)).toMatchObject({
      commands: ['ip -6 rule show'],
      message: expect.stringMatching(/"7: from all .*give it a preference of 90 or more$/),
    });
});

test('VXLAN may use neither the port of the tunnel nor that of its test packets', () => {
  for (const port of [2376, 2377, 2378]) expect(() => checkTunnelPort(port)).toThrow(`--data-path-port ${port}`);
  for (const port of [2375, 2379]) expect(() => checkTunnelPort(port)).not.toThrow();
});
