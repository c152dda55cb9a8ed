import { expect, test } from 'vitest';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { ownLabels } from '../../model/service-labels.ts';
import { announceRoutes } from './announce.ts';

test('a route whose server ends before it has answered is not printed as working', async () => {
  const clock = new VirtualClock();
  const route = { Service: 'git', URL: 'http://git.test', TLS: 'off', Port: 80, RunningTasks: 1, AcceptingTasks: 0 };
  clock.timer(3_000, () => (route.RunningTasks = 0));
  const list = async () => ({ Routes: [{ ...route }], Warnings: [] });
  const lines = [];
  const stderr = { write: (line) => lines.push(line) };
  const ctx = { clock, stderr, client: async () => ({ routes: { list } }), onInterrupt: () => () => {} };
  const spec = { Name: 'git', Labels: { [ownLabels.routes.name]: 'git.test:80,tls=off' } };
  await Promise.all([announceRoutes(ctx, [spec], {}, async () => true), clock.advance(20_000)]);
  expect(lines).toEqual([
    'WARNING: http://git.test does not work yet, since git has ended without answering: see "tscluster service logs git"\n',
  ]);
});
