import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { assignedTask } from '../testing/tasks.ts';
import { planHalt, shutdownLimitMs, type Turn } from './halt-order.ts';

const minuteMs = 60_000;
const routed = { 'tscluster.routes': 'shop.example.com:80' };

function makeTask(name: string, { upstream = [], graceMs = 10_000, labels = {}, image = 'app', env = [] } = {}) {
  const spec = { ContainerSpec: { Image: image, Env: env, StopGracePeriod: graceMs * 1e6 } };
  return assignedTask(name, { serviceName: name, serviceLabels: labels, spec, upstream });
}

/** Lists the groups that stop together if no task is slow, as in `a+b c`. */
function describeOrder(turns: readonly Turn[]): string {
  const stopped = new Set<string>();
  const groups = [];
  for (;;) {
    const due = turns.filter(({ task, after }) => !stopped.has(task.id) && after.every((id) => stopped.has(id)));
    if (due.length === 0) return groups.join(' ');
    for (const { task } of due) stopped.add(task.id);
    groups.push(due.map(({ task }) => task.id).join('+'));
  }
}

const db = makeTask('db', { image: 'postgres:17' });
const worker = makeTask('worker', { upstream: ['db'], graceMs: 5 * minuteMs });
const site = makeTask('site', { labels: routed });
const needs = (name: string, ...upstream: string[]) => makeTask(name, { upstream });

test.each([
  ['tasks that can run elsewhere stop together', [site, makeTask('other')], 'site other', 'site+other'],
  ['a dependant stops first, even if both can move', [db, worker], 'db worker', 'worker db'],
  [
    'a pinned site and its database outlast a worker',
    [db, { ...site, upstream: ['db'] }, worker],
    'worker',
    'worker site db',
  ],
  ['so they do on the only host', [db, { ...site, upstream: ['db'] }, worker], '', 'worker site db'],
  ['and without any depends_on', [db, site, { ...worker, upstream: [] }, makeTask('api')], '', 'worker api site db'],
  [
    "a site with the database's variables is no database",
    [db, makeTask('site', { labels: routed, env: ['PGDATA=/var/lib/postgresql/data/pgdata'] })],
    '',
    'site db',
  ],
  ['a site that can move does not wait', [db, { ...site, upstream: ['db'] }, worker], 'site worker', 'site+worker db'],
  [
    'what a pinned site needs stays with it',
    [makeTask('api'), { ...site, upstream: ['api'] }, worker],
    'api worker',
    'worker site api',
  ],
  ['a pinned dependant stops before a movable dependency', [needs('a', 'b'), makeTask('b')], 'b', 'a b'],
  ['a dependency by way of another host counts', [makeTask('c'), needs('a', 'remote', 'c')], 'a c', 'a c'],
  [
    'a circle stops together',
    [needs('a', 'b', 'z'), needs('b', 'a'), needs('top', 'a'), makeTask('z')],
    'a b top z',
    'top a+b z',
  ],
  [
    'an old task stops with the new one',
    [needs('a', 'b'), { ...makeTask('a'), id: 'old' }, makeTask('b')],
    'a old b',
    'a+old b',
  ],
])('%s', (_, tasks, movable, order) => {
  expect(describeOrder(planHalt(tasks, new Set(movable.split(' '))))).toBe(order);
});

test("without the leader's list, a task's own label names its dependencies", () => {
  const labels = { 'tscluster.depends-on': 'b=service_started' };
  const tasks = [makeTask('b'), { ...makeTask('a', { labels }), upstream: undefined }];
  expect(describeOrder(planHalt(tasks, new Set()))).toBe('a b');
});

test("a task's latest signal leaves time for its grace period and for those of its dependencies", () => {
  const tasks = [
    makeTask('worker', { upstream: ['api', 'db'], graceMs: 20 * minuteMs }),
    makeTask('api', { upstream: ['db'], graceMs: 15 * minuteMs }),
    makeTask('db', { graceMs: 2 * minuteMs }),
  ];
  expect(planHalt(tasks, new Set()).map(({ signalByMs }) => signalByMs / minuteMs)).toEqual([-7.5, 12.5, 27.5]);
});

test('whatever the dependencies, every task gets a turn in time, and none before its dependant', async () => {
  const names = ['a', 'b', 'c', 'd', 'e', 'f'];
  const facts = fc.record({
    upstream: fc.subarray(names, { maxLength: 2 }),
    graceMs: fc.constantFrom(10_000, minuteMs, 20 * minuteMs, 60 * minuteMs),
    labels: fc.constantFrom({}, routed),
    image: fc.constantFrom('app', 'postgres'),
  });
  const check = (all, movable: string[]) => {
    const turns = planHalt(
      names.map((name, at) => makeTask(name, all[at])),
      new Set(movable),
    );
    const groups = describeOrder(turns).split(' ');
    const placeOf = (name: string) => groups.findIndex((group) => group.includes(name));
    for (const [at, { task, signalByMs }] of turns.entries()) {
      expect(placeOf(task.id)).not.toBe(-1);
      expect(signalByMs + all[at].graceMs).toBeLessThanOrEqual(shutdownLimitMs);
      for (const name of task.upstream) expect(placeOf(task.id)).toBeLessThanOrEqual(placeOf(name));
    }
  };
  await fc.assert(fc.property(fc.array(facts, { minLength: 6, maxLength: 6 }), fc.subarray(names), check), { seed: 1 });
});
