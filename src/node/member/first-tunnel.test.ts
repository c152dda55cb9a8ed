import { expect, test } from 'vitest';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { proveTunnel } from './first-tunnel.ts';

const self = { underlay: '10.0.0.1', dataPathPort: 4789, tunnel: { wanted: 'encrypted' } };
const peers = new Map([['n2', { underlay: '10.0.0.2', tunnelKey: 'key' }]]);

function prove(
  afterMs: number,
  { report = {}, reached = 'traffic', problems = [], isFounder = false } = {},
): Promise<void> {
  const clock = new VirtualClock();
  const began = clock.monotonic();
  const tunnel = {
    report: () => report,
    reach: async () => (clock.monotonic() - began >= afterMs ? reached : 'nothing'),
  };
  return clock.settle(
    proveTunnel(tunnel, {
      clock,
      isFounder,
      ended: new AbortController().signal,
      networks: () => ({ state: { self, peers }, problems }),
    }),
  );
}

test('a packet after a repeated handshake proves the tunnel', async () => {
  await expect(prove(10_000)).resolves.toBeUndefined();
});

test('without a handshake, the refusal names both ends', async () => {
  await expect(prove(Number.POSITIVE_INFINITY)).rejects.toThrow(/10\.0\.0\.1.*10\.0\.0\.2/);
});

test('a handshake alone is refused, with the cause that the node sees', async () => {
  await expect(prove(0, { reached: 'handshake' })).rejects.toThrow('no packet passes the tunnel');
  const problems = [{ kind: 'tunnel', message: 'a chain drops it' }];
  await expect(prove(0, { reached: 'handshake', problems })).rejects.toThrow(/data path: a chain drops it$/);
});

test('an obstacle of the host is a refusal', async () => {
  await expect(prove(0, { report: { obstacle: 'no WireGuard' } })).rejects.toThrow(/no WireGuard$/);
});

test('a founder without WireGuard is told of the plain data path', async () => {
  await expect(prove(0, { report: { obstacle: 'no wg' }, isFounder: true })).rejects.toThrow('"--data-path plain"');
});
