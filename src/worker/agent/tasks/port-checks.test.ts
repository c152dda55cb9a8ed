import { expect, test } from 'vitest';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { ObservedStatus } from './observed-status.ts';
import { PortChecks } from './port-checks.ts';

test('a task whose listeners keep changing is reported ten times, and without them once its port opens', async () => {
  const clock = new VirtualClock();
  const reports = [];
  const initial = { container: { pid: 7, gateway: '10.248.0.2' }, routed: { open: [], closed: [80] } };
  const status = new ObservedStatus({ initial, clock, observed: (report) => reports.push(report) });
  let [state, nextPort] = ['closed', 40_000];
  const checks = new PortChecks({
    clock,
    check: async () => state,
    readListeners: async () => [nextPort++, 21, 22, 23, 65_000, 80].map((port) => ({ address: '127.0.0.1', port })),
    networks: () => ({ latest: { state: { tasks: new Map(), services: new Map([['web', { routedPorts: [80] }]]) } } }),
  });
  void checks.watch({ serviceId: 'web' }, status, new AbortController().signal);
  await clock.advance(60_000);
  expect(reports).toHaveLength(10);
  expect(reports[0].listeners.map(({ port }) => port)).toEqual([80, 21, 22, 23, 40_000]);
  state = 'open';
  await clock.advance(60_000);
  expect(reports.slice(10)).toEqual([{ ...initial, routed: { open: [80], closed: [] } }]);
});
