/** Made-up endings: each accepted kind covers its own case, and none of the regressions beside it. */
import { describe, expect, test } from 'vitest';
import { acceptedKinds } from './accepted.ts';
import { judgePair } from './compare.ts';

const nameImages = (tag: number) => ({ web: `web:${tag}`, worker: `worker:${tag}` });
const step = (...actions: object[]) => ({ kind: '', actions });
const run = (line: string) => step({ does: 'run', line });
const rollBack = run('stack rollback shop');
const returning = ['Returning stack shop'];
const refusing = ['Error: nothing was rolled back: stack shop has no earlier deploy that has worked'];

function deploy(tag: number, flags = '--wait') {
  return step({ does: 'deploy', flags, changes: { web: { image: `web:${tag}` }, worker: { image: `worker:${tag}` } } });
}

/** Both services have this release and serve it, except for what `more` says. */
function on(tag: number, { images = {}, serving = {}, told, ...more }: object = {}) {
  const all = { ...nameImages(tag), ...images };
  const served = { web: `${all.web} first`, worker: `${all.worker} first`, ...serving };
  const rollback = told && { from: all, told };
  return { code: 0, seconds: 5, serving: served, schema: 1, harms: [], images: all, faults: {}, rollback, ...more };
}

/** Each row has a step, its outcome on the base, and its outcome now if that differs. */
function judge(rows: readonly (readonly object[])[], worker: object = {}) {
  const services = { web: { image: 'web:1' }, worker: { image: 'worker:1', ...worker } };
  const list = { services, steps: rows.map(([one]) => one) };
  const base = { outcomes: rows.map(([, before]) => before) };
  const candidate = { outcomes: rows.map(([, before, now = before]) => now) };
  const { verdict, open } = judgePair({ list, base, candidate }, acceptedKinds);
  return verdict === 'accepted' ? verdict : open.map(({ kind }) => kind).join();
}

const deployed = (...tags: number[]) => tags.map((tag) => [deploy(tag), on(tag)]);
const returned = (tag: number) => [rollBack, on(tag, { told: returning })];

describe('a second rollback, which 0.8.0 ends on release 3 again', () => {
  const again = (now: object) => [...deployed(2, 3, 4), returned(3), [rollBack, on(3, { told: [] }), now]];

  test.each([
    ['goes one further', on(2, { told: returning }), 'accepted'],
    ['passes a deploy that has worked', on(1, { told: returning }), 'otherwise,otherwise'],
    ['brings the rejected release back', on(4, { told: returning }), 'otherwise,otherwise'],
    ['moves one service only', on(2, { told: returning, images: { web: 'web:3' } }), 'otherwise,mix'],
    ['leaves an old task serving', on(2, { told: returning, serving: { web: 'web:3 first' } }), 'mix'],
    ['changes the password', on(2, { told: returning, serving: { web: 'web:2 other' } }), 'otherwise'],
    ['takes a service down', on(2, { told: returning, serving: { web: 'down' } }), 'down'],
    ['exits with 1', on(2, { told: returning, code: 1 }), 'exit 1'],
    ['claims that there is no earlier deploy', on(3, { told: refusing, code: 1 }), 'exit 1'],
  ])('%s', (_, now, found) => expect(judge(again(now))).toBe(found));

  test('excuses no outage after a later good deploy', () => {
    const later = [deploy(5), on(5), on(5, { serving: { web: 'down' } })];
    expect(judge([...again(on(2, { told: returning })), later])).toBe('down');
  });

  test('does not go to a deploy that has failed', () => {
    const failed = [deploy(2), on(2, { code: 1, serving: { web: 'down' } })];
    const last = [rollBack, on(1, { told: [] }), on(2, { told: returning })];
    expect(judge([failed, ...deployed(3), last])).toBe('otherwise,otherwise');
  });
});

describe('a rollback that leaves the worker at 0 replicas, where 0.8.0 keeps its later size', () => {
  const idle = { serving: { worker: 'zero' } };
  const scale = (tag: number) => [run('service scale shop_worker=2'), on(tag)];
  const failed = (tag: number, more = {}) => [deploy(tag), on(tag, { code: 1, ...more })];
  const scaleToZero = [run('service scale shop_worker=0'), on(1, idle)];
  const afterScaling = [failed(2, idle), scale(2), failed(3, idle)];
  const play = ({ before = afterScaling, now = idle, replicas = 0 }) => {
    const last = [rollBack, on(2, { told: [] }), on(1, { told: returning, ...now })];
    return judge([...before, last], { deploy: { replicas } });
  };

  test.each([
    ['does so if the worker was idle in that deploy', {}, 'accepted'],
    ['does so if it was scaled to 0 there', { replicas: 1, before: [scaleToZero, failed(2), failed(3)] }, 'accepted'],
    ['may not if its file has a replica', { replicas: 1 }, 'otherwise'],
    ['may not if it has run in that deploy', { before: [scale(1), ...afterScaling] }, 'otherwise'],
    ['may not if it was scaled after the last deploy', { before: [...afterScaling, scale(3)] }, 'otherwise'],
    ['may not stop it', { now: { serving: { worker: 'stopped' } } }, 'otherwise'],
    [
      'may not leave it on a later release',
      { now: { ...idle, images: { worker: 'worker:3' } } },
      'otherwise,otherwise,mix',
    ],
  ])('%s', (_, change, found) => expect(play(change)).toBe(found));
});

describe('a start after a rollback, at which 0.8.0 runs the migration of release 3 for the worker', () => {
  const stopped = { serving: { web: 'stopped', worker: 'stopped' }, schema: 2 };
  const mixed = { ...stopped, images: { worker: 'worker:3' } };
  const play = ({ before = mixed, then = 2, schema = 2 }) => [
    ...deployed(2),
    [deploy(3), on(3, { ...stopped, schema: 2 })],
    [rollBack, on(2, { told: [], ...before, schema: then }), on(2, { told: returning, ...stopped, schema: then })],
    [run('stack start shop'), on(2, { ...before, schema: 3 }), on(2, { ...stopped, schema })],
  ];

  test.each([
    ['runs none', {}, 'accepted'],
    ['may not leave the schema behind its release', { then: 1, schema: 1 }, 'otherwise'],
    ['may not run a later one', { schema: 4 }, 'otherwise'],
    ['may not differ if 0.8.0 has the same release', { before: stopped }, 'otherwise'],
  ])('%s', (_, change, found) => expect(judge(play(change))).toBe(found));
});

describe('a rollback on the first deploy', () => {
  const refused = (more: object = {}) => on(1, { told: refusing, code: 1, ...more });
  const begun = [...deployed(2), returned(1)];
  const again = (now: object) => [...begun, [rollBack, on(1, { told: [] }), now]];
  const typo = { faults: { web: 'typo' }, serving: { web: 'stopped' } };
  const afterTypo = [
    ...begun,
    [run('secret update shop_pw -'), on(1, { code: 1, ...typo })],
    [rollBack, on(1, { told: [], serving: typo.serving }), refused(typo)],
  ];
  const lost = (faults: object, tag = 1) => on(tag, { faults, serving: { web: 'down' } });
  const startAfterMend = (serving: object) => [
    ...afterTypo,
    [run('stack start shop'), on(1, { serving }), on(1, { serving, code: 1 })],
  ];

  test.each([
    ['refuses', again(refused()), 'accepted'],
    ['fails for another reason', again(on(1, { code: 1, told: ['Error: timeout'] })), 'exit 1'],
    ['refuses, and takes a service down', again(refused({ serving: { web: 'down' } })), 'down'],
    ['excuses no later exit 1', [...again(refused()), [run('stack start shop'), on(1), on(1, { code: 1 })]], 'exit 1'],
    ['leaves a mistyped password', [...afterTypo, [run('stack start shop'), on(1), lost(typo.faults)]], 'accepted'],
    ['excuses no outage with a good password', [...afterTypo, [run('stack start shop'), on(1), lost({})]], 'down'],
    ['excuses no outage after a good deploy', [...afterTypo, [deploy(3), on(3), lost(typo.faults, 3)]], 'down'],
    ['lets a start report the outage of both builds', startAfterMend({ web: 'down' }), 'accepted'],
    ['lets no start fail once the service is back', startAfterMend({}), 'exit 1'],
    ['lets no start fail for another service', startAfterMend({ worker: 'down' }), 'exit 1'],
  ])('%s', (_, rows, found) => expect(judge(rows)).toBe(found));
});

describe('a rollback after a rotation, which leaves the stopped web on a revoked password', () => {
  const takenBack = [...returning, 'Not undone: … the content that the rollback removed from shop_web. To set it back'];
  const stopped = { serving: { web: 'stopped' } };
  const crashed = { faults: { worker: 'second' } };
  const lost = { serving: { web: 'down' }, faults: { web: 'first' } };
  const refusal = [{ does: 'refuse', part: 'second', keys: ['worker'] }];
  const play = ({ rotated = { ...stopped, ...crashed }, told = takenBack, last = lost, between = [], faults = [] }) => [
    [step(...faults, { does: 'write', password: 'second' }), on(1, rotated)],
    ...deployed(2),
    [rollBack, on(1, { told: returning, ...stopped }), on(1, { told, ...stopped })],
    ...between,
    [run('stack start shop'), on(1), on(1, last)],
  ];

  test.each([
    ['does so if the new one has crashed the worker', {}, 'accepted'],
    ['does so if the worker has returned from it', { faults: refusal, rotated: { ...stopped, code: 1 } }, 'accepted'],
    ['may not if no task has tried it', { faults: refusal, rotated: stopped }, 'down'],
    ['may not if it has crashed nothing', { rotated: stopped }, 'down'],
    ['may not if web has served with it', { rotated: { ...crashed, serving: { web: 'web:1 second' } } }, 'down'],
    ['has to say so', { told: returning }, 'down'],
    ['excuses no outage with a good password', { last: { ...lost, faults: {} } }, 'down'],
    ['excuses no outage with the new password', { last: { ...lost, faults: { web: 'second' } } }, 'down'],
    ['excuses no outage after a later deploy', { between: deployed(1) }, 'down'],
  ])('%s', (_, change, found) => expect(judge(play(change))).toBe(found));
});

describe('an automatic rollback after a deploy that has served in part', () => {
  const inPart = ['Not undone: deploy 3 has served only in part, so the services may be on different releases'];
  const failed = (worker: number, told: string[], more = {}) => {
    const outcome = on(2, { code: 1, images: { worker: `worker:${worker}` }, ...more });
    return { ...outcome, rollback: { from: { web: 'web:2', worker: 'worker:3' }, told } };
  };
  const play = (now: object) => [
    ...deployed(2),
    [deploy(3), on(2, { code: 1, images: { worker: 'worker:3' }, serving: { web: 'down' } })],
    [deploy(4, '--rollback-on-failure'), failed(1, []), now],
  ];

  test.each([
    ['leaves each service as it was', failed(3, inPart), 'accepted'],
    [
      'may not move another service',
      failed(3, inPart, { images: { web: 'web:1', worker: 'worker:3' } }),
      'otherwise,otherwise',
    ],
    ['has to say so', failed(3, returning), 'otherwise,mix'],
    ['may not keep the failed release', failed(4, inPart), 'otherwise'],
    ['may not leave a task of it', failed(3, inPart, { serving: { worker: 'worker:4 first' } }), 'otherwise'],
    ['may not take a service down', failed(3, inPart, { serving: { worker: 'down' } }), 'down'],
  ])('%s', (_, now, found) => expect(judge(play(now))).toBe(found));
});

test.each([
  ['has the release that the site has served', 'tick:2', 'accepted'],
  ['may not go further back', 'tick:1', 'otherwise'],
  ['may not keep the held one', 'tick:3', 'otherwise'],
])('after an automatic rollback over a held release, the scheduled job %s', (_, image, verdict) => {
  const services = { web: { image: 'web:1' }, worker: { image: 'worker:1' }, cron: { image: 'tick:1' } };
  const steps = [deploy(2), deploy(3), deploy(4, '--rollback-on-failure')];
  for (const [at, { actions }] of steps.entries()) actions[0].changes.cron = { image: `tick:${at + 2}` };
  steps.push(step({ does: 'pass the night' }));
  const held = on(2, { code: 1, images: { web: 'web:3', cron: 'tick:3' }, serving: { web: 'web:2 first' } });
  const rollback = { from: held.images, told: ['Not undone: deploy 3 has served only in part'] };
  const [base, candidate] = ['tick:4', image].map((cron) => {
    const after = (more: object) => on(2, { images: { cron }, ...more });
    return { outcomes: [on(2), held, after({ code: 1, rollback }), after({ serving: { cron: `${cron} first` } })] };
  });
  expect(judgePair({ list: { services, steps }, base, candidate }, acceptedKinds).verdict).toBe(verdict);
});

describe('a service that a deploy with a failed migration has added', () => {
  const named = [...returning, 'Not undone: shop_added is new, and stays'];
  const added = (serving: string, more = {}) =>
    on(1, { images: { added: 'added:2' }, serving: { added: serving }, ...more });
  const play = ({ first = added('down'), told = named, schema = 1, before = 2, last = step({ does: 'mend' }) }) => [
    [deploy(2), first],
    [rollBack, added('down', { told: named }), added('down', { told })],
    [last, added('added:2 first', { schema: before }), added('down', { schema })],
  ];

  test.each([
    ['stays down where 0.8.0 runs the rejected migration', {}, 'accepted'],
    ['has to be named', { told: returning }, 'down,mix'],
    ['may not if it has served', { first: added('added:2 first') }, 'down'],
    ['may not once its migration has run', { schema: 2 }, 'down'],
    ['may not if it serves without that migration', { before: 1 }, 'down'],
    ['may not after a later deploy that works on 0.8.0', { last: deploy(2) }, 'down'],
  ])('%s', (_, change, found) => expect(judge(play(change))).toBe(found));
});

describe('a deploy that 0.8.0 rolls back', () => {
  const denied = step({ does: 'deny', image: 'web:2' }, ...deploy(2).actions);

  test.each([
    ['stays if one node is denied an image', denied, on(2), 'accepted'],
    ['stays for no other reason', deploy(2), on(2), 'otherwise,otherwise'],
    ['may not leave a service behind', denied, on(2, { images: { web: 'web:1' } }), 'otherwise'],
    ['may not leave an old task', denied, on(2, { serving: { web: 'web:1 first + web:2 first' } }), 'otherwise'],
    ['may not leave a service down', denied, on(2, { serving: { web: 'down' } }), 'down,exit 0'],
    ['may not exit with 1', denied, on(2, { code: 1 }), 'otherwise,otherwise'],
  ])('%s', (_, one, now, found) => expect(judge([[one, on(1, { code: 1 }), now]])).toBe(found));
});

test.each([
  ['is refused on a volume', { volumes: ['files:/files'] }, on(1, { code: 1 }), 'accepted'],
  ['is refused without a volume', {}, on(1, { code: 1 }), 'exit 1'],
  ['takes the first one down', { volumes: ['files:/files'] }, on(1, { code: 1, serving: { worker: 'down' } }), 'down'],
])('a second replica %s', (_, worker, now, found) => {
  expect(judge([[run('service scale shop_worker=2'), on(1), now]], worker)).toBe(found);
});

test.each([
  ['may show the release of the rollback', 'tick:1', 'accepted'],
  ['may show no other', 'tick:3', 'otherwise'],
])('after a change of another service by hand, the night %s', (_, image, verdict) => {
  const services = { web: { image: 'web:1' }, worker: { image: 'worker:1' }, cron: { image: 'tick:1' } };
  const steps = [deploy(2), rollBack, run('service rollback shop_web'), step({ does: 'pass the night' })];
  const images = { cron: 'tick:1' };
  const [base, candidate] = ['tick:2', image].map((cron) => ({
    outcomes: [on(2), on(1, { images, told: returning }), on(1), on(1, { images, serving: { cron: `${cron} first` } })],
  }));
  expect(judgePair({ list: { services, steps }, base, candidate }, acceptedKinds).verdict).toBe(verdict);
});

test('an unchanged password may not exit with 1 after a failed deploy', () => {
  const rows = [
    [deploy(2), on(1, { code: 1 })],
    returned(1),
    [run('secret update shop_pw -'), on(1), on(1, { code: 1 })],
  ];
  expect(judge(rows)).toBe('exit 1');
});

describe('a mix of releases that both builds have', () => {
  const mixed = (...told: string[]) => on(1, { told: [...returning, ...told], images: { worker: 'worker:2' } });

  test.each([
    ['fails if nothing names it', mixed(), 'mix'],
    [
      'fails if only a secret of the service is named',
      mixed('Not undone: shop_worker keeps the updated content'),
      'mix',
    ],
    ['passes if the command names the service', mixed('Not undone: shop_worker is new, and stays'), ''],
  ])('%s', (_, outcome, found) => expect(judge([...deployed(2), [rollBack, outcome]])).toBe(found));

  test.each([
    ['passes if the service had that code before a deploy', 'worker:2', ''],
    ['fails if it had not', 'worker:3', 'mix'],
  ])('with a service that is named as changed between two deploys %s', (_, worker, found) => {
    const told = [...returning, 'Not undone: what a change by hand or a rollback had done to shop_worker. Deploy 3'];
    expect(judge([...deployed(2, 3), [rollBack, on(1, { told, images: { worker } })]])).toBe(found);
  });

  test('fails if the job shows it only in the night', () => {
    const images = { cron: 'tick:1' };
    const night = [step({ does: 'pass the night' }), on(1, { images, serving: { cron: 'tick:2 first' } })];
    const outcomes = [on(2), on(1, { images, told: returning }), night[1]];
    const services = { web: { image: 'web:1' }, worker: { image: 'worker:1' }, cron: { image: 'tick:1' } };
    const list = { services, steps: [deploy(2), rollBack, night[0]] };
    expect(judgePair({ list, base: { outcomes }, candidate: { outcomes } }, []).open).toEqual([{ at: 2, kind: 'mix' }]);
  });
});
