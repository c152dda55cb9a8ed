import { expect, test } from 'vitest';
import { emptyNetworkState, type NetworkState, type SelfRecord } from '../../../model/networks/network.ts';
import type { NetworkKey } from '../../../model/objects.ts';
import { NotedKernel } from '../kernel/testing/noted-kernel.ts';
import { parseEncryption } from '../kernel/xfrm.ts';
import { Encryption, encryptedMtu, encryptionEntries } from './encryption.ts';

const node = (at: number): SelfRecord => ({
  nodeId: `n${at}`,
  underlay: `192.168.0.${at}`,
  gatewaySubnet: `172.28.${at}.0/24`,
  ingressAddress: `10.255.0.${at}`,
  dataPathPort: 4789,
  gatewayPools: ['172.28.0.0/14'],
  ingressPool: '10.255.0.0/16',
});
const key = (number: number): NetworkKey => ({ number, secret: `${number}`.repeat(64) });

function stateOf(at: number, keys?: readonly NetworkKey[]): NetworkState {
  const record = { id: 'app', name: 'app', driver: 'overlay' as const, vni: 4097, subnets: [], internal: false };
  const app = { ...record, options: { encrypted: '' }, ...(keys === undefined ? {} : { keys }) };
  const peers = [1, 2].filter((other) => other !== at).map(node);
  return {
    ...emptyNetworkState,
    self: node(at),
    peers: new Map(peers.map((peer) => [peer.nodeId, peer])),
    networks: new Map([['app', app]]),
  };
}

const policies = ['out', 'in'].map(
  (way) =>
    `xfrm policy add src 0.0.0.0/0 dst 0.0.0.0/0 proto 17 dport 4790 dir ${way} tmpl proto esp reqid 54500084 mode transport`,
);

test('of each new state only the difference is written, and new keys come before old ones go', async () => {
  const kernel = new NotedKernel();
  const encryption = new Encryption(kernel);
  const lines = async (keys?: readonly NetworkKey[]) => {
    kernel.given.length = 0;
    await encryption.bring(node(1), stateOf(1, keys));
    return kernel.given.flatMap((text) => text.trim().split('\n').slice(1));
  };
  const sealed = 'reqid 54500084 mode transport aead rfc4106(gcm(aes))';
  expect(await lines([key(1)])).toEqual([
    `xfrm state add dst 192.168.0.2 proto esp spi 0x002f0001 src 192.168.0.1 ${sealed} 0xd98956cf5f92a656e9fe3550a2bdc4c37b1fb532 128`,
    `xfrm state add dst 192.168.0.1 proto esp spi 0x002f0002 src 192.168.0.2 ${sealed} 0x9a8400d213098934f6a197f83235031a493c5602 128`,
    ...policies,
  ]);
  const short = (all: readonly string[]) => all.map((line) => line.replace(/ src .*| proto esp/g, ''));
  expect(short(await lines([key(1), key(2)]))).toEqual(['xfrm state add dst 192.168.0.1 spi 0x003f0002']);
  expect(short(await lines([key(2), key(1)]))).toEqual([
    'xfrm state add dst 192.168.0.2 spi 0x003f0001',
    'xfrm state delete dst 192.168.0.2 spi 0x002f0001',
  ]);
  expect(await lines([key(2), key(1)])).toEqual([]);
  // As after a restart of the daemon: the keys are not on disk.
  expect(await lines()).toEqual([]);
});

test('what one node encrypts, the other has the key for, each way with a key of its own', () => {
  const [one, two] = [1, 2].map((at) => encryptionEntries(node(at), stateOf(at, [key(1), key(2)]), new Map()));
  const ways = [...(one ?? [])].filter(([id]) => id.startsWith('state') && two?.has(id) === true);
  expect(ways.map(([id]) => id)).toEqual([
    'state dst 192.168.0.2 proto esp spi 0x002f0001',
    'state dst 192.168.0.1 proto esp spi 0x002f0002',
  ]);
  for (const [id, value] of ways) expect(two?.get(id)).toBe(value);
  expect(new Set(ways.map(([, value]) => / 0x\w+ /.exec(value)?.[0])).size).toBe(2);
});

/** As iproute2 prints it. */
const printed = (counter: string) => `src 192.168.0.1 dst 192.168.0.2
	proto esp spi 0x00200001 reqid 54500084 mode transport
	replay-window 0 
	aead rfc4106(gcm(aes)) 0xabababababababababababababababababababab 128
	anti-replay context: seq 0x0, oseq ${counter}, bitmap 0x00000000
	sel src 0.0.0.0/0 dst 0.0.0.0/0 
src 192.168.0.1 dst 192.168.0.9
	proto esp spi 0x00000000 reqid 54500084 mode transport
	replay-window 0 
	sel src 192.168.0.1/32 dst 192.168.0.9/32 proto udp sport 1 dport 4790 
src 192.168.0.1 dst 192.168.0.9
	proto esp spi 0xc0000001 reqid 1 mode tunnel
	replay-window 32 
	aead rfc4106(gcm(aes)) 0xabababababababababababababababababababab 128
src 0.0.0.0/0 dst 0.0.0.0/0 proto udp dport 4790 
	dir out priority 0 ptype main 
	tmpl src 0.0.0.0 dst 0.0.0.0
		proto esp reqid 54500084 mode transport
`;

test('kernel state reads back as it was written; entries of other programs are left alone', () => {
  const value =
    'src 192.168.0.1 reqid 54500084 mode transport aead rfc4106(gcm(aes)) 0xabababababababababababababababababababab 128';
  const policy = 'policy src 0.0.0.0/0 dst 0.0.0.0/0 proto 17 dport 4790 dir out';
  expect([...parseEncryption(printed('0x5'))]).toEqual([
    ['state dst 192.168.0.2 proto esp spi 0x00200001', value],
    [policy, 'tmpl proto esp reqid 54500084 mode transport'],
  ]);
  expect(encryptionEntries(node(1), stateOf(1), new Map()).has(policy)).toBe(true);
});

test('a state that has sent half of what it can is made anew', () => {
  expect([...parseEncryption(printed('0x7fffffff')).values()][0]).not.toBe('');
  expect([...parseEncryption(printed('0x80000000')).values()][0]).toBe('');
});

test('a kernel without ESP is named as the reason', async () => {
  const kernel = new NotedKernel();
  kernel.error = new Error('ip -batch -: Error: Requested type not found.');
  const encryption = new Encryption(kernel);
  const state = stateOf(1, [key(1)]);
  await expect(encryption.bring(node(1), state)).rejects.toThrow("this node's kernel has no IPsec ESP with AES-GCM");
  kernel.error = undefined;
  await encryption.bring(node(1), state);
  expect(kernel.given.at(-1)).toContain('policy add');
});

test('after another program has removed states, the kernel is read again', async () => {
  const kernel = new NotedKernel();
  const encryption = new Encryption(kernel);
  await encryption.bring(node(1), stateOf(1, [key(1)]));
  const { change } = kernel;
  kernel.change = (...given) => {
    kernel.change = change;
    return Promise.reject(new Error(`${given.length} words: RTNETLINK answers: No such process`));
  };
  await encryption.bring(node(1), stateOf(1, [key(2)]));
  expect(kernel.given.at(-1)?.split('\n')).toHaveLength(6);
});

test('a full packet fits into what the hosts carry', () => {
  expect([1450, 1430, 8950, 1449].map(encryptedMtu)).toEqual([1416, 1396, 8916, 1412]);
});

test.each([
  ['listen', 'encrypted', ['dport 4790 dir out']],
  ['send', 'encrypted', []],
  ['send', 'plain', ['sport 2378 dport 4790 dir out']],
  ['listen', 'plain', ['dport 4790 dir out']],
] as const)('at %s on the way to %s the keys are there, and the policies are %j', (step, wanted, expected) => {
  const self = { ...node(1), tunnel: { step, wanted, turn: 1 } };
  const ids = [...encryptionEntries(self, stateOf(1, [key(1)]), new Map()).keys()];
  expect(ids.filter((id) => id.startsWith('state'))).toHaveLength(2);
  expect(ids.flatMap((id) => id.split(' proto 17 ')[1] ?? [])).toEqual(expected);
});

test('a sealed tunnel leaves nothing of IPsec', () => {
  const self = { ...node(1), tunnel: { step: 'sealed', wanted: 'encrypted', turn: 1 } } as const;
  expect(encryptionEntries(self, stateOf(1, [key(1)]), new Map()).size).toBe(0);
});
