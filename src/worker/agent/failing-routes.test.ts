import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { HandClock } from '../../manager/orchestrator/testing/world.ts';
import { answerCounts } from '../../model/routes/proxy.ts';
import { FailingRoutes } from './failing-routes.ts';

const times = (count: number, sample: object) => Array(count).fill(sample);
const failing = times(4, { '5xx': 9, '2xx': 1 });

test.each([
  ['fails for half a minute', failing, [1]],
  ['fails for the length of a restart', [...times(2, { '5xx': 100 }), { '2xx': 100 }, { '5xx': 100 }], []],
  ['has one broken page', times(9, { '5xx': 10, '2xx': 11 }), []],
  ['fails for rare visitors', times(5, [{ '5xx': 1 }, {}, { '4xx': 2 }]).flat(), [1]],
  ['works again', [...failing, { '2xx': 1 }], [1, 0]],
  ['gets no more requests', [...failing, ...times(90, {})], [1, 0]],
])('a route that %s', async (_, samples, reported) => {
  const clock = new HandClock();
  let counts = answerCounts(() => 1000);
  const sites = new Map([['a.test', { host: 'a.test', routes: [{ path: '/x', serviceId: 'web' }] }]]);
  const state = () => ({ sites, tasks: new Map([['t', { serviceId: 'web', active: true }]]) });
  const routes = new FailingRoutes({ clock, state, answers: async () => ({ 'a.test/x': counts }), send() {} });
  const reports: number[] = [];
  routes.onProblems(() => reports.push(routes.problems().length));
  routes.start();
  for (const sample of [{}, ...samples]) {
    counts = answerCounts((name) => counts[name] + (sample[name] ?? 0));
    clock.runTimer(clock.time + 10_000);
    await setImmediate();
  }
  routes.stop();
  expect([reports, clock.timers]).toEqual([reported, 0]);
});

test('a further session adds no timer', () => {
  const clock = new HandClock();
  const routes = new FailingRoutes({ clock, state: () => undefined, answers: async () => ({}), send() {} });
  routes.start();
  routes.start();
  expect(clock.timers).toBe(1);
});
