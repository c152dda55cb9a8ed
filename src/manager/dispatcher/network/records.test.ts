import { expect, test } from 'vitest';
import type { Node } from '../../../model/objects.ts';
import { decodeAgentMessage } from '../../../rpc/codec.ts';
import { peerRecord } from './records.ts';

const description = {
  hostname: 'n1',
  platform: { architecture: 'x86_64', os: 'linux' },
  resources: {},
  engine: { version: '0', labels: {}, plugins: [] },
};

function underlayOf(dataPathAddr: unknown): string | undefined {
  const network = { gatewaySubnet: '10.248.0.0/24', ingressAddress: '10.255.0.1' };
  const node = { id: 'n1', network, status: { addr: '192.0.2.1' }, description: { ...description, dataPathAddr } };
  return peerRecord(node as unknown as Node)?.underlay;
}

function describing(dataPathAddr: unknown) {
  return () => decodeAgentMessage({ kind: 'describe', description: { ...description, dataPathAddr } });
}

test('other nodes send to the data path address of a node, else to its advertised one', () => {
  expect([underlayOf('10.1.0.1'), underlayOf(undefined)]).toEqual(['10.1.0.1', '192.0.2.1']);
  expect(describing('10.1.0.1')).not.toThrow();
});

test.each(['', 'eth1', '10.1.0.1 dev eth1', 7, null])(
  'the data path address %j is refused, and ignored where it is stored',
  (dataPathAddr) => {
    expect(describing(dataPathAddr)).toThrow('malformed');
    expect(underlayOf(dataPathAddr)).toBe('192.0.2.1');
  },
);
