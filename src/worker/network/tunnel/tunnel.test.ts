import { mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { seededRandom } from '../../../lib/random.ts';
import { checkTunnelPort, tunnelKeyPattern } from '../../../model/data-path.ts';
import { emptyNetworkState, type NetworkState, type PeerRecord, type SelfRecord } from '../../../model/network.ts';
import { KeyFile, pairOf } from './key.ts';
import { peerSections, peersOf, rulesOf, tunnelGuards } from './plan.ts';

const self = { nodeId: 'self', underlay: '10.0.0.1', dataPathPort: 4789 } as SelfRecord;

function stateOf(...peers: readonly Partial<PeerRecord>[]): NetworkState {
  return { ...emptyNetworkState, self, peers: new Map(peers.map((peer, at) => [`${at}`, peer as PeerRecord])) };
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
  ['listen', 'encrypted', [5446], false],
  ['send', 'encrypted', [5447, 5448], false],
  ['sealed', 'encrypted', [5447, 5448], true],
  ['send', 'plain', [5447, 5448, 5449, 5445], false],
  ['listen', 'plain', [], false],
] as const)('at %s on the way to %s a node has the rules %j', (step, wanted, rules, isSealed) => {
  const order = { step, wanted, turn: 1 };
  expect([...rulesOf(self, order).keys()]).toEqual(rules);
  const { chains } = tunnelGuards(self, order);
  for (const hook of ['input', 'output']) expect(chains.get(hook)?.at(-1)?.endsWith('4790 } drop')).toBe(isSealed);
});

test('VXLAN may use neither the port of the tunnel nor that of its test packets', () => {
  for (const port of [2376, 2377, 2378]) expect(() => checkTunnelPort(port)).toThrow(`--data-path-port ${port}`);
  for (const port of [2375, 2379]) expect(() => checkTunnelPort(port)).not.toThrow();
});
