/** Each accepted kind covers its own case, and none of the regressions that look like it. */
import { describe, expect, test } from 'vitest';
import { acceptedKinds } from './accepted.ts';

const deploy = (web: string, code: number, had = 'web:1') => {
  const [before, file] = [had, web].map((image) => ({ web: { image }, migrate: { image: `once:${image.at(-1)}` } }));
  return { line: 'stack deploy --wait', code, text: '', before, after: code === 0 ? file : before, file };
};
const update = (image: string, migrate: string) => {
  const before = { web: { image: 'web:1' }, migrate: { image: migrate } };
  return {
    line: `service update --image ${image} shop_web`,
    code: 0,
    text: '',
    before,
    after: { web: { image }, migrate: before.migrate },
  };
};
const run = (line: string, code = 0, text = '') => ({ line, code, text, before: {}, after: {} });
const serves = (image: string, password = 'first') => ({
  serving: { web: `${image} ${password}` },
  images: { web: image },
});
const starts = (image: string) => ({ events: [{ key: 'web', image, does: 'starts' }] });
const routedTo = (key: string | undefined) => ({ addresses: { route: { key, isServed: true } } });
const quiet = { ...serves('web:1'), ...routedTo('web'), schema: 1, commands: [], events: [], history: [] };
const dropped = { commands: [deploy('web:2', 1)] };

/** Names the kinds that cover a difference at the last step. Each step has what differs from `quiet`. */
function findKinds(kind: string, subject: string | undefined, before: readonly object[], now: readonly object[]) {
  const [base, candidate] = [before, now].map((steps) => ({
    first: { web: { image: 'web:1' } },
    outcomes: steps.map((step) => ({ ...quiet, ...step })),
  }));
  const pair = { list: { steps: now.map(() => ({ actions: [] })) }, base, candidate };
  const difference = { at: now.length - 1, kind, subject };
  return acceptedKinds.filter((one) => one.covers(difference, pair)).map(({ name }) => name);
}

describe('a failed release stays out', () => {
  const shipped = [dropped, { ...serves('web:2'), schema: 2 }];

  test.each(['web', 'schema'])('covers %s', (subject) => {
    expect(findKinds('otherwise', subject, shipped, [dropped, {}])).toEqual(['a failed release stays out']);
  });

  test.each([
    ['a deploy that has exited with 0', [{ commands: [{ ...deploy('web:2', 1), code: 0 }] }, {}]],
    ['code that has started, and is gone', [{ ...dropped, ...starts('web:2') }, {}]],
    ['other code than the service had', [dropped, serves('web:0')]],
    ['another password', [dropped, serves('web:1', 'older')]],
    ['a service that is down', [dropped, { serving: { web: 'down' } }]],
  ])('does not cover %s', (_, now) => {
    expect(findKinds('otherwise', 'web', shipped, now)).toEqual([]);
  });

  test('does not cover a schema that has moved, or a later release that only the base has', () => {
    expect(findKinds('otherwise', 'schema', shipped, [dropped, { schema: 3 }])).toEqual([]);
    expect(findKinds('otherwise', 'web', [dropped, serves('web:3')], [dropped, {}])).toEqual([]);
  });
});

describe('a new service does not start', () => {
  const adding = (code: number) => ({ ...deploy('web:2', code), file: { added: { image: 'added:2' } } });
  const unstarted = { serving: { added: 'down' } };
  const [failed, mended] = [{ commands: [adding(1)] }, { ...unstarted, schema: 2 }];
  const find = (now: object[], image = 'added:2') =>
    findKinds(
      'down',
      'added',
      now.map(() => ({ serving: { added: `${image} first` } })),
      now,
    );

  test('covers a migration that has passed after its deploy had failed', () => {
    expect(find([failed, mended])).toEqual(['a new service of a failed release does not start']);
  });

  test.each([
    ['a deploy that has exited with 0', [{ commands: [adding(0)] }, mended]],
    ['a later deploy that has worked', [failed, { ...mended, commands: [adding(0)] }]],
    ['a deploy whose migration had passed', [{ ...failed, schema: 2 }, mended]],
    ['a service that has started', [failed, { ...mended, events: [{ key: 'added', image: 'added:2' }] }]],
  ])('does not cover %s', (_, now) => {
    expect(find(now)).toEqual([]);
  });

  test('does not cover other code on the base', () => {
    expect(find([failed, mended], 'added:3')).toEqual([]);
  });
});

describe('an address stays', () => {
  const find = (now: object) => findKinds('otherwise', 'route', [routedTo('worker')], [now]);

  test('covers a deploy that was dropped', () => {
    expect(find(dropped)).toEqual(['an address stays with a service that was not updated']);
  });

  test('covers neither a deploy that has worked nor a route that has gone elsewhere', () => {
    expect(find({ commands: [deploy('web:2', 0)] })).toEqual([]);
    expect(find({ ...dropped, ...routedTo('tool') })).toEqual([]);
  });
});

describe('a route stays with a stopped service', () => {
  const stopped = { serving: { web: 'stopped', worker: 'stopped', tool: 'stopped' } };
  const find = (now: object, taken: object = routedTo('worker')) =>
    findKinds('otherwise', 'route', [{}, taken], [{}, { ...stopped, commands: [deploy('web:2', 0)], ...now }]);

  test('covers a deploy whose migration waits for the start', () => {
    expect(find({})).toEqual(['a route stays with a stopped service until the migration has run']);
  });

  test.each([
    ['a migration that has run', { schema: 2 }, undefined],
    ['a taker that runs', { serving: { web: 'stopped', worker: 'worker:2 first' } }, undefined],
    ['a route that has gone elsewhere', routedTo('tool'), undefined],
    ['a route without its new password', {}, { addresses: { route: { key: 'worker', needsPassword: true } } }],
  ])('does not cover %s', (_, now, taken) => {
    expect(find(now, taken)).toEqual([]);
  });
});

describe('a stop rolls a paused update back', () => {
  const stop = (text: string) => ({
    commands: [{ ...run('stack stop shop', 0, text), before: { web: { image: 'web:2' } } }],
    serving: { web: 'stopped' },
  });
  const said = stop('WARNING: the update of shop_web had paused, so it returns to revision 1');
  const find = (...now: object[]) =>
    findKinds(
      'otherwise',
      'web',
      now.map(() => serves('web:2')),
      now,
    );

  test('covers a start on the code that has served', () => {
    expect(find({}, said, {})).toEqual(['a stop rolls a paused update back']);
  });

  test.each([
    ['a stop that says nothing', [{}, stop(''), {}]],
    ['older code than has served', [{}, said, serves('web:0')]],
    ['another password', [{}, said, serves('web:1', 'older')]],
    ['a later deploy that does not arrive', [{}, said, { commands: [deploy('web:2', 0)] }]],
  ])('does not cover %s', (_, now) => {
    expect(find(...now)).toEqual([]);
  });
});

describe('a rollback takes another step', () => {
  const good = { commands: [deploy('web:2', 0)], ...serves('web:2') };
  const failed = { commands: [deploy('web:3', 1, 'web:2')], ...serves('web:2') };
  const rollback = { commands: [run('service rollback shop_web')] };
  const find = (...now: object[]) =>
    findKinds(
      'otherwise',
      'web',
      now.map(() => serves('web:2')),
      now,
    );

  test('covers a return to code that has served', () => {
    expect(find(good, failed, rollback)).toEqual(['a rollback takes another step, since a dropped release is none']);
  });

  test.each([
    ['a rollback without a dropped release', [good, rollback]],
    ['code that has never served', [good, failed, { ...rollback, ...serves('web:3') }]],
    ['another password', [good, failed, { ...rollback, ...serves('web:1', 'older') }]],
    ['a later deploy that does not arrive', [good, failed, rollback, { commands: [deploy('web:4', 0)] }]],
  ])('does not cover %s', (_, now) => {
    expect(find(...now)).toEqual([]);
  });
});

describe('a rollback is refused', () => {
  const refusal = run('stack rollback shop', 1, 'Error: nothing was rolled back');
  const written = [{ images: { web: 'web:2' } }, {}];
  const name = 'a rollback is refused, since a dropped release is no place to leave or to return to';

  test('covers a refusal, and one whose advice works', () => {
    expect(findKinds('exit 1', undefined, written, [dropped, { commands: [refusal] }])).toEqual([name]);
    const advised = { commands: [refusal, run('stack rollback --to 1 shop')] };
    expect(findKinds('refusal', '--to', written, [dropped, advised])).toEqual([name]);
  });

  test.each([
    ['a rollback that fails half way', written, [dropped, { commands: [run('stack rollback shop', 1)] }]],
    ['advice that fails', written, [dropped, { commands: [refusal, run('stack rollback --to 1 shop', 1)] }]],
    ['a refusal without a dropped release', written, [{}, { commands: [refusal] }]],
    ['a refusal once the base has undone that release too', [{}, {}], [dropped, { commands: [refusal] }]],
  ])('does not cover %s', (_, before, now) => {
    expect(findKinds('exit 1', undefined, before, now)).toEqual([]);
  });
});

describe('a service has no previous spec', () => {
  const first = { web: { image: 'web:1' } };
  const refusal = { ...run('service rollback shop_web', 1, 'does not have a previous spec'), after: first };
  const find = (...now: object[]) =>
    findKinds(
      'exit 1',
      undefined,
      now.map(() => ({})),
      now,
    );

  test('covers a service that has only had a dropped update', () => {
    expect(find(dropped, { commands: [refusal] })).toEqual([
      'a service whose only update was dropped has no previous spec',
    ]);
  });

  test.each([
    ['a service without a dropped update', [{}, { commands: [refusal] }]],
    ['a service that has changed', [{ commands: [deploy('web:0', 0)] }, dropped, { commands: [refusal] }]],
    ['another error', [dropped, { commands: [{ ...refusal, text: 'rollback paused' }] }]],
    ['a refusal that has changed the service', [dropped, { commands: [{ ...refusal, after: {} }] }]],
  ])('does not cover %s', (_, now) => {
    expect(find(...now)).toEqual([]);
  });
});

describe('an image by hand starts before its migration', () => {
  const find = (command: object) =>
    findKinds('harm', 'web before its migration', [{}], [{ commands: [command], ...starts('web:2') }]);

  test('covers a migration that has not been changed', () => {
    expect(find(update('web:2', 'once:1'))).toEqual(['an image by hand starts before its migration is changed']);
  });

  test('covers neither a migration that has been changed nor a deploy', () => {
    expect(find(update('web:2', 'once:2'))).toEqual([]);
    expect(find(deploy('web:2', 0))).toEqual([]);
  });
});

describe('a rollback keeps a password', () => {
  const outage = { serving: { web: 'down' } };
  const keeps = { rollback: { told: ['Not undone: shop_web keeps the updated content of secret shop_pw'] } };
  const find = (before: object, now: object) =>
    findKinds('exit 1', undefined, [before], [{ commands: [run('stack rollback shop', 1)], ...now }]);

  test('covers exit 1 for a service that is down on both builds', () => {
    expect(find(outage, { ...outage, ...keeps })).toEqual(['a rollback keeps a password that has served']);
  });

  test.each([
    ['a service that is up on the base', {}, { ...outage, ...keeps }],
    ['a rollback that keeps nothing', outage, outage],
    ['a password that the base keeps too', { ...outage, ...keeps }, { ...outage, ...keeps }],
  ])('does not cover %s', (_, before, now) => {
    expect(find(before, now)).toEqual([]);
  });
});
