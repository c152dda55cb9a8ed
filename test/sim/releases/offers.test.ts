/** The table of `stack history`, and where a rollback is offered: only where it would do something. */
import { expect, test } from 'vitest';
import { afterMigration, describeMigration } from './migrated-stack.ts';
import { describeServer, Rig } from './rig.ts';

/** Lists `DEPLOY | STATUS | OUTCOME` for each row of the table, newest first. */
async function readTable(rig: Rig): Promise<readonly string[]> {
  const [head, ...rows] = (await rig.read('stack history shop')).trimEnd().split('\n');
  const [created, status, outcome] = ['CREATED', 'STATUS', 'OUTCOME'].map((name) => head.indexOf(name));
  return rows.map((row) =>
    [row.slice(0, created), row.slice(status, outcome), row.slice(outcome)].map((cell) => cell.trim()).join(' | '),
  );
}

const openPair = (more: object = {}) =>
  Rig.open({ api: describeServer('api:1', more), web: describeServer('web:1', more) });
const openMigrated = () =>
  Rig.open({
    migrate: describeMigration({ restart: 'no' }),
    web: describeServer('web:1', { ...afterMigration, secrets: ['pw'] }),
  });

test('one row runs, and the rollback goes to the marked one', async () => {
  const rig = await openPair();
  expect(await readTable(rig)).toEqual(['1 | runs | worked']);
  await rig.deploy({ web: 'web:2' });
  expect(await readTable(rig)).toEqual(['2 | runs | worked', '1 | rollback target | worked']);
  await rig.run('stack rollback shop');
  expect(await readTable(rig)).toEqual(['2 |  | worked', '1 | runs | worked']);
});

test('a failed deploy that has no rollback of its stack to offer advises that of its service', async () => {
  const rig = await openPair();
  await rig.deploy({ api: 'api:2', web: 'bad:2' });
  const { code, text } = await rig.deploy({ web: 'bad:3' });
  const advised = Array.from(text.matchAll(/"tscluster (\w+ rollback [^"]+)"/g), ([, line]) => line);
  expect([code, advised], text).toEqual([1, ['service rollback shop_web']]);
  expect(await rig.run(advised[0])).toMatchObject({ code: 0 });
  expect(rig.listServing('web')).toEqual(['web:1']);
});

test('a change by hand has a row, which scripts get only once it has a number', async () => {
  const rig = await openPair();
  await rig.deploy({ web: 'bad:2' });
  await rig.update('web', '--image web:7');
  expect(await readTable(rig)).toEqual([
    '- | runs | changed shop_web',
    expect.stringMatching(/^2 \| {2}\| failed: shop_web/),
    '1 |  | worked',
  ]);
  expect(await rig.read('stack history --format {{.Deploy}}:{{.State}} shop')).toBe('2:current\n1:rollback target\n');
  await rig.deploy({ web: 'web:8' });
  expect((await readTable(rig)).slice(0, 2)).toEqual(['4 | runs | worked', '3 | rollback target | worked']);
});

test('scaling, a restart and a rotation make no row and no offer', async () => {
  const rig = await openPair({ secrets: ['pw'] });
  for (const line of ['service scale shop_web=2', 'service restart shop_api']) await rig.run(line);
  await rig.run('secret update shop_pw -', 'second');
  expect(await readTable(rig)).toEqual(['1 | runs | worked']);
});

test('a mixture names the services that run each deploy', async () => {
  const rig = await openPair();
  await rig.deploy({ api: 'api:2', web: 'absent:2' });
  expect(await readTable(rig)).toEqual([
    expect.stringMatching(/^2 \| runs in shop_api \| served in part, failed: shop_web/),
    '1 | runs in shop_web, rollback target | worked',
  ]);
});

test('every service that has failed is named with its cause', async () => {
  const keys = ['a', 'b', 'c', 'd', 'e', 'f'];
  const rig = await Rig.open(Object.fromEntries(keys.map((key) => [key, describeServer(`${key}:1`)])));
  await rig.deploy({ ...Object.fromEntries(keys.map((key) => [key, 'bad:2'])), f: 'absent:2' });
  const [row] = await readTable(rig);
  for (const key of keys.slice(0, -1)) expect(row).toMatch(new RegExp(`shop_${key}[^;]*exit`));
  expect(row).toMatch(/shop_f: [^;]*No such image/);
});

test('after a failed migration the earlier deploy runs, and the rollback is offered once', async () => {
  const rig = await openMigrated();
  await rig.deploy({ migrate: 'bad:2', web: 'web:2' });
  expect(await readTable(rig)).toEqual([
    expect.stringMatching(/^2 \| {2}\| failed: shop_migrate: .*; shop_web: not updated$/),
    '1 | runs, rollback target | worked',
  ]);
  expect(await rig.run('stack rollback shop')).toMatchObject({ code: 0, started: [] });
  expect([(await readTable(rig))[1], rig.listAdvised()]).toEqual(['1 | runs | worked', []]);
});

test.each([
  ['--rollback-on-failure', 'pause'],
  ['--wait', 'rollback'],
])('nothing is offered after a deploy that has gone back (%s, %s)', async (flag, failure_action) => {
  const rig = await Rig.open({ web: describeServer('web:1', {}, { failure_action }) });
  const { text } = await rig.deploy({ web: 'bad:2' }, flag);
  expect(text).not.toContain('stack rollback');
  expect([(await readTable(rig))[1], rig.listAdvised()]).toEqual(['1 | runs | worked', []]);
});

test('nothing is offered after a deploy that has only changed a password, and the rollback says so', async () => {
  const rig = await openPair({ secrets: ['pw'] });
  rig.writeFile('pw', 'second');
  await rig.deploy();
  expect(await readTable(rig)).toEqual(['2 | runs | worked', '1 |  | worked']);
  const { code, text, started } = await rig.run('stack rollback shop');
  expect([code, started, text.includes('Returning')]).toEqual([0, [], false]);
  expect(text).toContain('The rollback to deploy 1 changes nothing');
  await rig.run(/To roll back the secrets too, run "tscluster (.*)"/.exec(text)[1]);
  expect(rig.listServing('web')).toEqual(['web:1 first']);
});

test('nothing is offered after the only service was renamed', async () => {
  const rig = await Rig.open({ web: describeServer('web:1') });
  rig.services.site = describeServer('web:1');
  delete rig.services.web;
  await rig.deploy({}, '--prune');
  expect(await readTable(rig)).toEqual(['2 | runs | worked', '1 |  | worked']);
});

test("where the stack's rollback would only ask for a choice, the service's is advised", async () => {
  const rig = await openPair();
  await rig.deploy({ api: 'api:2', web: 'absent:2' });
  expect((await rig.deploy({ api: 'api:3', web: 'absent:3' })).text).not.toContain('stack rollback');
  expect(rig.listAdvised()).toEqual(['tscluster service rollback shop_web']);
  expect((await rig.run('service rollback shop_web')).code).toBe(0);
  expect(rig.getService('web').spec.TaskTemplate.ContainerSpec.Image).toBe('web:1');
});

test.each(['stack rollback --to 1 shop', 'service rollback shop_web'])(
  '"%s" drops an update by hand that waits',
  async (line) => {
    const rig = await openMigrated();
    await rig.update('migrate', '-d --image long:2');
    await rig.update('web', '-d --image web:2');
    await rig.world.pass(2_000);
    expect((await readTable(rig)).join('\n')).toBe('- |  | changed shop_web\n1 | runs | worked');
    expect((await rig.run(line)).code).toBe(0);
    await rig.world.pass(60_000);
    expect([rig.getService('web').next, rig.listRunning()]).toEqual([undefined, ['web:1']]);
  },
);

test('the rollback of a failed deploy also drops the attempt by hand to mend it', async () => {
  const rig = await openMigrated();
  await rig.deploy({ migrate: 'bad:2', web: 'web:2' });
  await rig.update('migrate', '-d --image long:3');
  await rig.update('web', '-d --image web:3');
  expect((await rig.run('stack rollback shop')).code).toBe(0);
  await rig.world.pass(60_000);
  expect(rig.listRunning()).toEqual(['web:1']);
});

test('the rollback of a dropped write keeps a password that was changed since', async () => {
  const rig = await openMigrated();
  await rig.deploy({ migrate: 'bad:2', web: 'web:2' });
  await rig.run('secret update shop_pw -', 'second');
  const { code, text, started } = await rig.run('service rollback shop_web');
  expect([code, started, rig.listServing('web')], text).toEqual([0, [], ['web:1 second']]);
  expect(text).not.toContain('returns to');
});

test.each([
  ['a later change by hand', '--env-add A=1', ''],
  ['the revision that it names', undefined, '--to 1 '],
])('beside a dropped write, a rollback still goes by %s', async (_, change, flag) => {
  const rig = await openMigrated();
  await rig.deploy({ migrate: 'once:2', web: 'web:2' });
  await rig.deploy({ migrate: 'bad:3', web: 'web:3' });
  if (change) await rig.update('web', change);
  expect((await rig.run(`service rollback ${flag}shop_web`)).code).toBe(0);
  expect(rig.listSpecs('web').map(({ ContainerSpec: { Image, Env = [] } }) => [Image, Env])).toEqual([
    [change ? 'web:2' : 'web:1', []],
  ]);
});
