/** What a rollback says that it leaves in force, and whether the advice on that works. */
import { describe, expect, test } from 'vitest';
import { afterMigration, describeMigration, describeScheduledJob, recordCompletions } from './migrated-stack.ts';
import { describeServer, Rig } from './rig.ts';

const stopMigration = 'service stop shop_migrate';
const keepsTrying =
  /Not undone: the migration shop_migrate .* keeps trying it.* run "tscluster service stop shop_migrate"/;

/** Rolls the failed deploy back with `how`, and returns what that has printed. */
async function failAndRollBack(rig: Rig, images: Record<string, string>, how: string): Promise<string> {
  const isFlag = how.startsWith('--');
  const deploy = await rig.deploy(images, isFlag ? how : '--wait');
  expect(deploy.code, deploy.text).toBe(1);
  return isFlag ? deploy.text : (await rig.run(how)).text;
}

const web = () => describeServer('web:1', afterMigration);
const cron = () => describeScheduledJob({ ...afterMigration, 'x-schedule': '*/5 * * * *' });

describe("a stack's rollback gives a failed migration no further attempt", () => {
  test.each([
    ['its only dependant has never run', 'stack rollback shop', { cron: cron() }, { cron: 'once:102' }],
    ['its only dependant has never run', '--rollback-on-failure', { cron: cron() }, { cron: 'once:102' }],
    ['the deploy has changed nothing else', 'stack rollback shop', { web: web() }, {}],
    ['the deploy has changed nothing else', '--rollback-on-failure', { web: web() }, {}],
  ])('if %s (%s)', async (_, how, dependants, images) => {
    const rig = await Rig.open({ migrate: describeMigration(), ...dependants });
    rig.refuse('once:2', 'migrate');
    expect(await failAndRollBack(rig, { migrate: 'once:2', ...images }, how)).not.toMatch(keepsTrying);
    const completions = recordCompletions(rig);
    rig.refused.clear();
    await rig.world.pass(310_000);
    expect(completions).toEqual('cron' in dependants ? ['once:101'] : []);
  });

  test('after two failed deploys, whose idle dependants return with the others', async () => {
    const tool = describeServer('tool:1', { ...afterMigration, deploy: { replicas: 0 } });
    const rig = await Rig.open({ migrate: describeMigration(), web: web(), tool, cron: cron() });
    await rig.deploy({ migrate: 'bad:2', web: 'web:2', tool: 'tool:2', cron: 'once:102' });
    const third = { migrate: 'bad:3', web: 'web:3', tool: 'tool:3', cron: 'once:103' };
    expect(await failAndRollBack(rig, third, 'stack rollback shop')).not.toMatch(keepsTrying);
    expect((await rig.run('service scale shop_tool=1')).code).toBe(0);
    const completions = recordCompletions(rig);
    await rig.world.pass(310_000);
    expect([completions, rig.listRunning()]).toEqual([['once:101'], ['tool:1', 'web:1']]);
  });

  test('although a new service awaits it, which starts after a working migration', async () => {
    const rig = await Rig.open({ migrate: describeMigration(), web: web() });
    rig.services.added = describeServer('added:2', afterMigration);
    const text = await failAndRollBack(rig, { migrate: 'bad:2', web: 'web:2' }, 'stack rollback shop');
    expect([text.includes('shop_added is new, and stays'), keepsTrying.test(text)]).toEqual([true, false]);
    expect((await rig.deploy({ migrate: 'once:3' })).code).toBe(0);
    expect(rig.listRunning()).toEqual(['added:2', 'web:2']);
  });
});

describe('the rollback of one service', () => {
  test.each([
    ['its only dependant has never run', 'cron', { cron: cron() }, { cron: 'once:102' }],
    [
      'the writes of all dependants were dropped',
      'web',
      { web: web(), cron: cron() },
      { web: 'web:2', cron: 'once:102' },
    ],
  ])('gives a failed migration no further attempt if %s', async (_, key, dependants, images) => {
    const rig = await Rig.open({ migrate: describeMigration(), ...dependants });
    rig.refuse('once:2', 'migrate');
    const text = await failAndRollBack(rig, { migrate: 'once:2', ...images }, `service rollback shop_${key}`);
    expect(text).not.toMatch(keepsTrying);
    const completions = recordCompletions(rig);
    rig.refused.clear();
    await rig.world.pass(310_000);
    expect(completions).toEqual(['once:101']);
  });

  test('names the command that stops a failing migration for which another service still waits', async () => {
    const migrate = describeMigration({ 'x-progress-deadline': '5m', deploy: { mode: 'replicated-job' } });
    const rig = await Rig.open({ migrate, web: web(), cron: cron() });
    rig.refuse('once:2', 'migrate');
    await rig.deploy({ migrate: 'once:2', web: 'web:2', cron: 'once:102' }, '-d');
    await rig.world.pass(3_000);
    expect((await rig.run('service rollback shop_web')).text).toMatch(keepsTrying);
    expect((await rig.run(stopMigration)).code).toBe(0);
    const completions = recordCompletions(rig);
    rig.refused.clear();
    await rig.world.pass(100_000);
    expect(completions).not.toContain('once:2');
  });
});

describe('the attempts of a failed migration', () => {
  test.each([
    ['is taken back', {}],
    ['has failed for good', { restart: 'no' }],
  ])('are not reported if it %s', async (_, migration) => {
    const rig = await Rig.open({ migrate: describeMigration(migration), web: web() });
    const text = await failAndRollBack(rig, { migrate: 'bad:2', web: 'web:2' }, 'stack rollback shop');
    expect(text).not.toContain(stopMigration);
  });
});

describe('a rollback during a further attempt of the failed migration', () => {
  const stillRuns =
    /an attempt of the migration shop_migrate still runs, and may yet change the schema.* "tscluster service stop shop_migrate"/;

  /** Opens a stack whose migration `long:2` fails once, and then takes 100 s to succeed. */
  async function openLockedStack(more: object = {}) {
    const rig = await Rig.open({ migrate: describeMigration(), web: describeServer('web:1', afterMigration), ...more });
    rig.exits.long = [100_000, 0];
    const completions: string[] = [];
    let attempts = 0;
    rig.observer = {
      noteStart: (_, image) =>
        image === 'long:2' && attempts++ === 0 ? rig.refuse(image, 'migrate') : rig.refused.clear(),
      noteCompletion: (_, image) => void completions.push(image),
    };
    return { rig, completions };
  }

  test.each(['stack rollback shop', 'service rollback shop_web'])(
    'names the commands that stop the attempt and start its fix (%s)',
    async (how) => {
      const { rig, completions } = await openLockedStack();
      await rig.deploy({ migrate: 'long:2', web: 'web:2' });
      await rig.world.pass(12_000);
      const { code, text } = await rig.run(how);
      expect([code, text, rig.listRunning()]).toEqual([0, expect.stringMatching(stillRuns), ['long:2', 'web:1']]);
      await rig.run(stopMigration);
      expect((await rig.run('stack restart shop')).started).toEqual(['web:1']);
      await rig.run(stopMigration);
      await rig.deploy({ migrate: 'once:3', web: 'web:3' });
      expect(text).toContain('deploy a fix, run "tscluster service start shop_migrate", and deploy again');
      await rig.run('service start shop_migrate');
      expect((await rig.deploy()).code).toBe(0);
      await rig.world.pass(100_000);
      expect([completions, rig.listRunning()]).toEqual([['once:3'], ['web:3']]);
    },
  );

  test('names the command that stops an attempt which outlasts the wait of --rollback-on-failure', async () => {
    const { rig, completions } = await openLockedStack({ slow: describeServer('slow:1', {}, { monitor: '10s' }) });
    const images = { migrate: 'long:2', web: 'web:2', slow: 'slow:2' };
    expect((await rig.deploy(images, '--rollback-on-failure --timeout 30s')).text).toMatch(stillRuns);
    await rig.run(stopMigration);
    const { code, text } = await rig.run('stack rollback shop');
    await rig.world.pass(100_000);
    expect([code, completions, rig.listRunning()]).toEqual([0, [], ['slow:1', 'web:1']]);
    expect(text).not.toMatch(stillRuns);
  });
});

test('a scheduled job returns to the last deploy that has worked, although it has not run that one', async () => {
  const rig = await Rig.open({ migrate: describeMigration(), web: web(), cron: cron() });
  await rig.world.pass(301_000);
  await rig.deploy({ migrate: 'once:2', web: 'web:2', cron: 'once:102' });
  await failAndRollBack(rig, { migrate: 'bad:3', web: 'web:3', cron: 'once:103' }, 'stack rollback shop');
  const completions = recordCompletions(rig);
  await rig.world.pass(300_000);
  expect([completions, rig.listRunning()]).toEqual([['once:102'], ['web:2']]);
});

describe('a name that still means the content that the rollback removed', () => {
  const files = { secrets: ['pw'], configs: ['site'] };
  const listNamed = (text: string) =>
    [...text.matchAll(/Not undone: the name of .* run "tscluster (.*) FILE"/g)].map(([, line]) => line);

  test.each([
    ['stack rollback shop', 'pause'],
    ['stack rollback shop', 'rollback'],
    ['--rollback-on-failure', 'pause'],
    ['--rollback-on-failure', 'rollback'],
  ])('is listed by %s with the command that sets it back (failure action %s)', async (how, action) => {
    const [web, api] = ['web:1', 'api:1'].map((image) => describeServer(image, files, { failure_action: action }));
    const rig = await Rig.open({ web, api, worker: describeServer('worker:1') });
    rig.refuse('wrong', 'web', 'api');
    for (const name of ['pw', 'site']) rig.writeFile(name, 'wrong');
    const lines = listNamed(await failAndRollBack(rig, {}, how));
    expect(lines).toEqual(['secret update shop_pw', 'config update shop_site']);
    expect(await rig.run(`${lines[0]} -`, 'first')).toMatchObject({ code: 0, started: [] });
    expect(await rig.run(`${lines[1]} -`, 'plain')).toMatchObject({ code: 0, started: [] });
    await rig.update('worker', '--secret-add shop_pw --config-add shop_site');
    expect(['web', 'worker'].flatMap((key) => rig.listServing(key))).toEqual([
      'web:1 first plain',
      'worker:1 first plain',
    ]);
  });

  test.each([{}, { deploy: { mode: 'replicated-job' } }])(
    'is listed if only the migration uses it (%j)',
    async (mode) => {
      const migrate = describeMigration({ secrets: ['pw'], ...mode });
      const rig = await Rig.open({ migrate, web: describeServer('web:1', afterMigration) });
      rig.refuse('wrong', 'migrate');
      rig.writeFile('pw', 'wrong');
      const text = await failAndRollBack(rig, { migrate: 'once:2', web: 'web:2' }, 'stack rollback shop');
      expect(listNamed(text)).toEqual(['secret update shop_pw']);
      const { code, started } = await rig.run('secret update shop_pw -', 'first');
      expect([code, started]).toEqual([0, []]);
    },
  );

  test.each(['worker', 'added'])('is listed if the deploy has moved the secret to the service %s', async (key) => {
    const rig = await Rig.open({
      web: describeServer('web:1', { secrets: ['pw'] }),
      worker: describeServer('worker:1'),
    });
    rig.writeFile('pw', 'wrong');
    rig.refuse('wrong', key);
    Object.assign(rig.services, {
      web: describeServer('web:2'),
      [key]: describeServer(`${key}:2`, { secrets: ['pw'] }),
    });
    expect(listNamed(await failAndRollBack(rig, {}, 'stack rollback shop'))).toEqual(['secret update shop_pw']);
    expect((await rig.run('secret update shop_pw -', 'first')).code).toBe(0);
    await rig.update('worker', '--secret-add shop_pw');
    expect(['web', 'worker'].flatMap((one) => rig.listServing(one))).toEqual(['web:1 first', 'worker:1 first']);
  });

  test('is listed for a mistyped password that only one of two services has noticed', async () => {
    const [web, worker] = ['web:1', 'worker:1'].map((image) => describeServer(image, { secrets: ['pw'] }));
    const rig = await Rig.open({ web, worker });
    await rig.deploy({ web: 'web:2', worker: 'worker:2' });
    rig.refuse('typo', 'worker');
    await rig.run('secret update shop_pw -', 'typo');
    const { text } = await rig.run('stack rollback shop');
    expect([listNamed(text), text]).toEqual([
      ['secret update shop_pw'],
      expect.stringContaining('shop_web keeps the updated'),
    ]);
    expect((await rig.run('secret update shop_pw -', 'first')).code).toBe(0);
    expect(['web', 'worker'].flatMap((key) => rig.listServing(key))).toEqual(['web:1 first', 'worker:1 first']);
  });

  test('is listed for a job that gives up a good password because another service has crashed with it', async () => {
    const uses = { ...afterMigration, secrets: ['pw'] };
    const cron = describeScheduledJob({ ...uses, 'x-schedule': '*/5 * * * *' });
    const rig = await Rig.open({ migrate: describeMigration(), worker: describeServer('worker:1', uses), cron });
    await rig.world.pass(301_000);
    rig.refuse('second', 'worker');
    await rig.run('secret update shop_pw -', 'second');
    rig.writeFile('pw', 'second');
    const text = await failAndRollBack(
      rig,
      { migrate: 'once:2', worker: 'bad:2', cron: 'once:102' },
      '--rollback-on-failure',
    );
    expect(text).toMatch(
      /the rollback removed from shop_cron and shop_worker\. .* run that command with the later content/,
    );
    rig.refused.clear();
    expect((await rig.run('secret update shop_pw -', 'second')).code).toBe(0);
    const parts = rig.readParts(rig.getService('cron').spec.TaskTemplate);
    expect([parts, rig.listServing('worker')]).toEqual([['once:101', 'second'], ['worker:1 second']]);
  });

  test('is not listed for content that the rollback keeps, or that the deploy has not changed', async () => {
    const rig = await Rig.open({ web: describeServer('web:1', files) });
    await rig.deploy({ web: 'web:2' });
    await rig.run('secret update shop_pw -', 'second');
    expect(listNamed((await rig.run('stack rollback shop')).text)).toEqual([]);
  });
});

test.each([
  ['a variable from before', true],
  ['nothing else', false],
])('the rollback of a stopped stack that has %s runs no migration at its start', async (_, hasVariable) => {
  const rig = await Rig.open({ migrate: describeMigration(), web: describeServer('web:1', afterMigration) });
  await rig.run('stack stop shop');
  if (hasVariable) await rig.update('web', '--env-add A=1');
  await rig.deploy({ migrate: 'once:2', web: 'web:2' });
  expect((await rig.run('stack rollback shop')).code).toBe(0);
  const completions = recordCompletions(rig);
  expect((await rig.run('stack start shop')).code).toBe(0);
  expect(completions).not.toContain('once:2');
  expect(rig.listRunning('web')).toEqual(['web:1']);
});

test('a deploy says of an unchanged migration that it has not run', async () => {
  const rig = await Rig.open({ migrate: describeMigration(), web: web() });
  expect((await rig.deploy({ migrate: 'once:2' })).text).toContain('shop_migrate: job complete');
  const { text, started } = await rig.deploy({ web: 'web:2' });
  expect(started).toEqual(['web:2']);
  expect(text.match(/^shop_migrate: .*/gm)).toEqual(['shop_migrate: not run: it has completed before']);
});

describe.each(['stack rollback shop', 'service rollback shop_web'])('%s', (rollback) => {
  test('says that an address becomes public when its last protection goes', async () => {
    const route = { host: 'shop.test', port: 80, tls: 'internal' };
    const office = { ...route, allow: ['10.0.0.0/8'] };
    const rig = await Rig.open({ web: describeServer('web:1', { 'x-routes': [route] }) });
    for (const [before, after, opened] of [
      [route, office, ['shop.test']],
      [office, { ...route, allow: ['10.1.0.0/16'] }, []],
    ]) {
      for (const one of [before, after]) {
        rig.services.web['x-routes'] = [one];
        expect((await rig.deploy()).code).toBe(0);
      }
      const { code, text } = await rig.run(rollback);
      expect([code, text.match(/\S+(?= becomes public)/g) ?? []], text).toEqual([0, opened]);
    }
  });

  test('names the volume that it leaves, which then pins no task', async () => {
    const services = { web: describeServer('web:1', { volumes: ['old:/files', 'same:/more'] }) };
    const rig = await Rig.open(services, 0, 1, { volumes: { old: {}, fresh: {}, same: {} } });
    services.web.volumes[0] = 'fresh:/files';
    expect((await rig.deploy({}, '--leave-volume shop_old')).code).toBe(0);
    const { text } = await rig.run(rollback);
    expect(text.match(/^Not undone: .*/gm), text).toEqual([expect.stringContaining('volume shop_fresh stays there')]);
    expect(await rig.read('volume ls --format {{.Name}}:{{.HomeOf}}')).toBe(
      'shop_fresh:its next user\nshop_old:shop_web.1\nshop_same:shop_web.1\n',
    );
  });
});
