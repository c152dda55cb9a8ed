/** What the comparison calls worse, better or otherwise. */
import { expect, test } from 'vitest';
import { describeComparison, judgePair } from './compare.ts';
import { drawList } from './draw.ts';

const route = (answer: object) => ({ addresses: { route: { key: 'web', isServed: true, ...answer } } });
const quiet = { harms: [], images: {}, commands: [], events: [], history: [] };
const fine = { code: 0, seconds: 5, serving: { web: 'web:2 first' }, ...route({}), schema: 2, ...quiet };
const outage = { serving: { web: 'down' }, ...route({ isServed: false }) };
const stale = { serving: { web: 'web:1 first' } };
const hang = 'the command hangs';

/** Each side has, for each step, what differs from `fine`, or else why the step has not ended. */
function judge(before: readonly unknown[], now: readonly unknown[], kinds = []) {
  const [base, candidate] = [before, now].map((steps) => ({
    first: { web: {} },
    outcomes: steps.filter((step) => step !== hang).map((step) => ({ ...fine, ...step })),
    failure: steps.find((step) => step === hang),
  }));
  const steps = before.map(() => ({ kind: 'rollback', actions: [{ does: 'run', line: 'stack rollback shop' }] }));
  return judgePair({ list: { timing: 0, services: { web: {} }, steps }, base, candidate }, kinds);
}

const losses = [
  ['a service that is down', [{}], [outage], ['down']],
  ['exit 1 with nothing else changed', [{}], [{ code: 1 }], ['exit 1']],
  ['a command that takes over a minute longer', [{}], [{ seconds: 66 }], ['slow']],
  ['a hang', [{}, {}], [{}, hang], ['failure']],
  ['code before its migration', [{}], [{ harms: ['web before its migration'] }], ['harm']],
  ['a route that its running service does not answer', [{}], [route({ isServed: false })], ['down']],
  ['a route that no service has', [{}], [route({ key: undefined, isServed: false })], ['down']],
  ['a route without its password', [route({ needsPassword: true })], [{}], ['harm']],
  ['a deploy that needs a flag', [{}], [{ commands: [{ repeatedWith: '--revert-secret pw' }] }], ['refusal']],
  ['a rollback that needs --to', [{}], [{ rollback: { told: [], wasAdvised: true } }], ['refusal']],
] as const;

test.each(losses)('%s is worse, and its end is better', (_, before, now, kinds) => {
  const { verdict, open } = judge(before, now);
  expect([verdict, open.map(({ kind }) => kind)]).toEqual(['worse', kinds]);
  expect(judge(now, before).verdict).toBe('better');
});

test.each([
  ['a minute more', [{}], [{ seconds: 65 }], 'equal', []],
  ['an outage and a hang that both have', [outage, hang], [outage, hang], 'equal', []],
  ['exit 0 in a new outage', [{ code: 1 }], [outage], 'worse', ['down', 'exit 0']],
  ['a loss after a gain', [outage, {}], [{}, outage], 'worse', ['down']],
  ['other code', [{}], [stale], 'otherwise', ['otherwise']],
  ['a route to another service', [{}], [route({ key: 'worker' })], 'otherwise', ['otherwise']],
  [
    'a route to a stopped service',
    [{ serving: { web: 'web:2 first', tool: 'stopped' } }],
    [{ serving: { web: 'web:2 first', tool: 'stopped' }, ...route({ key: 'tool', isServed: false }) }],
    'otherwise',
    ['otherwise'],
  ],
  ['another schema', [{}], [{ schema: 1 }], 'otherwise', ['otherwise']],
  ['other code beside a better exit code', [{ code: 1 }], [stale], 'otherwise', ['otherwise']],
  ['other code before a gain', [{}, outage], [stale, {}], 'otherwise', ['otherwise']],
  ['other code after an outage that only the base had', [outage, {}], [{}, stale], 'better', []],
])('%s', (_, before, now, verdict, kinds) => {
  const comparison = judge(before, now);
  expect([comparison.verdict, comparison.open.map(({ kind }) => kind)]).toEqual([verdict, kinds]);
});

test('an accepted kind excuses only the differences that it covers', () => {
  const kinds = [{ name: 'older code', covers: ({ kind }) => kind === 'otherwise' }];
  expect(judge([{}], [stale], kinds)).toMatchObject({ verdict: 'accepted', accepted: ['older code'] });
  expect(judge([{}, {}], [stale, outage], kinds)).toMatchObject({ verdict: 'worse', open: [{ at: 1, kind: 'down' }] });
});

test('a kind can accept an outage only if the base serves code whose migration has not run here', () => {
  const kinds = [{ name: 'anything', covers: () => true }];
  expect(judge([{}], [outage], kinds)).toMatchObject({ verdict: 'worse', hasAcceptedOutage: false });
  expect(judge([{}], [{ ...outage, schema: 1 }], kinds)).toMatchObject({
    verdict: 'accepted',
    hasAcceptedOutage: true,
  });
  expect(judge([{}], [stale], kinds)).toMatchObject({ verdict: 'accepted', hasAcceptedOutage: false });
});

test('a kind can accept that a new service is down only if it has never started', () => {
  const kinds = [{ name: 'anything', covers: () => true }];
  const added = (parts: string) => ({ serving: { ...fine.serving, added: parts } });
  const started = { ...added('down'), events: [{ key: 'added', image: 'added:2', does: 'starts' }] };
  expect(judge([added('added:2 first')], [added('down')], kinds).verdict).toBe('accepted');
  expect(judge([added('added:2 first')], [started], kinds).verdict).toBe('worse');
});

test('no kind excuses a hang, even if both builds have it', () => {
  const { findings } = judge([hang], [hang], [{ name: 'anything', covers: () => true }]);
  expect(findings).toEqual([{ at: 0, check: 'failure', text: hang }]);
});

test('a report has the commands, and both outcomes where they differ', () => {
  expect(describeComparison(judge([{}, {}], [{}, { code: 1, ...outage }])).split('\n')).toEqual([
    '  web',
    '  1. stack rollback shop',
    '       both: exit 0 after 5 s, web:2 first, route to web, schema 2',
    '  2. stack rollback shop',
    '       base: exit 0 after 5 s, web:2 first, route to web, schema 2',
    '        now: exit 1 after 5 s, web down, route to web unanswered, schema 2',
    '         => down: web',
  ]);
});

test('a seed always draws the same list, and a hundred draw every kind of step and an optional dependency', () => {
  const lists = Array.from({ length: 100 }, (_, seed) => drawList(seed));
  expect(drawList(7)).toEqual(lists[7]);
  const kinds = new Set(lists.flatMap(({ steps }) => steps.map(({ kind }) => kind)));
  expect([...kinds]).toEqual(expect.arrayContaining(['updates in any order', 'command during a deploy']));
  expect(kinds.size).toBe(34);
  expect(JSON.stringify(lists)).toContain('"required":false');
});

test.each([
  ['a volume of the database', ({ services }) => services.db.volumes !== undefined],
  ['a volume of code', ({ services }) => (services.web.volumes ?? services.worker.volumes) !== undefined],
  ['a route', ({ services }) => services.web['x-routes'] !== undefined],
  ['a password on the route', ({ services }) => services.web['x-routes']?.[0].auth !== undefined],
  ['a published port', ({ services }) => services.web.ports !== undefined],
  ['lookups of images', ({ looksUp }) => looksUp],
  ['the default deadlines', ({ services }) => !JSON.stringify(services).includes('x-progress-deadline')],
])('some of twenty lists have %s, and some do not', (_, has) => {
  expect(new Set(Array.from({ length: 20 }, (_, seed) => has(drawList(seed))))).toEqual(new Set([true, false]));
});
