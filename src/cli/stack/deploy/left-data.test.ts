import { execFileSync } from 'node:child_process';
import { describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { selfId } from '../../../api/testing/fake-node.ts';
import { memoryDescription } from '../../../worker/executor/memory.ts';
import { MemoryVolumes } from '../../../worker/executor/memory-volumes.ts';
import { assignedTask } from '../../../worker/testing/tasks.ts';
import { type Files, file, mounting, project, says } from '../../testing/project.ts';

/** Deploys the stack, and lets the tasks of `app_a` write `text` into their volumes. */
async function deployed(files: Files, text = 'rows', flags = '') {
  const app = await project(files);
  const disk = new MemoryVolumes({ clock: app.api.node.clock, description: memoryDescription });
  app.api.node.volumes.set(selfId, disk);
  execFileSync('git', ['init', '-qb', 'main'], { cwd: app.cwd, env: app.env });
  expect(await app.deploy(`${flags}app`)).toMatchObject({ code: 0 });
  const { spec } = app.view().serviceByName('app_a');
  for (let slot = 1; slot <= (spec.Mode.Replicated.Replicas ?? 1); slot++)
    disk.use(assignedTask(`t${slot}`, { serviceName: 'app_a', slot, spec: spec.TaskTemplate }));
  for (const name of await disk.names()) disk.contents.set(name, text);
  await report(app, disk);
  return Object.assign(app, { disk });
}

/** Stores what the node's agent would report of its volumes. */
async function report(app: Awaited<ReturnType<typeof project>>, disk: MemoryVolumes): Promise<void> {
  const volumes = (await disk.list(false)).map(({ name, usedBy, usedAt }) => ({ name, usedBy, usedAt }));
  await app.api.node.store.transact((tx) => tx.update('node', { ...tx.get('node', selfId), volumes }));
}

/** Writes the printed line that keeps the files into the service `key`, and returns the file. */
function keeping(stderr: string, key = 'a'): Files {
  const [, line, entry = '{}'] =
    /^ +- (\{.*?\}) {2}# \w+ keeps its files(?:.*top-level volumes: (.*))?/m.exec(stderr) ?? expect.fail(stderr);
  const services = { [key]: { image: 'x', volumes: [parse(line)] } };
  return { '.env': '', ...file(services, { volumes: { one: {}, two: {}, ...parse(entry) } }) };
}

function readFlag(stderr: string): string {
  return /deploy once with (--leave-volume \S+),/.exec(stderr)?.[1].replaceAll("'", '') ?? expect.fail(stderr);
}

const using = (...volumes: unknown[]) => file({ a: { image: 'x', volumes } }, { volumes: { one: {}, two: {} } });
const named = (name: string, more = {}) =>
  file({ a: { image: 'x', volumes: ['v:/d'], ...more } }, { volumes: { v: { name } } });
const overridden = (override: object) => ({ 'prod.yaml': override, '.env': 'COMPOSE_FILE=compose.yaml:prod.yaml' });
const folder = (kind: string) => ({ type: 'bind', source: './d', target: '/d', 'x-mount': kind });

const otherVolumes: [string, Files, Files][] = [
  ['a renamed volume', using('one:/d'), using('two:/d')],
  ['a variable in the name', { ...named('db-${STAGE}'), '.env': 'STAGE=prod' }, { '.env': 'STAGE=test' }],
  ['COMPOSE_PROJECT_NAME in the name', named('shop-db'), named('${COMPOSE_PROJECT_NAME:-shop}-db')],
  ['COMPOSE_FILE in .env', using('one:/d'), overridden({ volumes: { one: { name: 'prod' } } })],
  [
    'external: false in a later file',
    named('ledger'),
    {
      ...file({ a: { image: 'x', volumes: ['ledger:/d'] } }, { volumes: { ledger: { external: true } } }),
      ...overridden({ volumes: { ledger: { external: false } } }),
    },
  ],
  [
    "the stack's name in place of the COMPOSE_PROJECT_NAME of .env",
    named('shop_up'),
    { ...named('${COMPOSE_PROJECT_NAME}_up'), '.env': 'COMPOSE_PROJECT_NAME=shop' },
  ],
  ['a renamed folder', mounting('./d:/d'), mounting('./e:/d/')],
  ['a folder for a named volume', using('one:/d'), mounting('./d:/d')],
  ['a named volume for a folder', mounting('./d:/d'), using('two:/d')],
  ['x-mount: volume', using('one:/d'), mounting(folder('volume'))],
  ['a volume for each slot', named('db'), named('db-{{.Task.Slot}}')],
  ['another name for all slots', named('a-{{.Task.Slot}}', { deploy: { replicas: 2 } }), named('b-{{.Task.Slot}}')],
];

describe.each<[string, Files, Files, string?]>([
  ...otherVolumes,
  ['a moved stack file', mounting('./d:/d'), { 'sub/c.yaml': mounting('../d:/d')['compose.yaml'] }, '-c sub/c.yaml '],
  ['a path outside the project', mounting('./d:/d'), mounting('../d:/d')],
  ['a renamed service', mounting('./d:/d'), file({ b: { image: 'x:2', volumes: ['./e:/d'] } }), '--prune '],
  ['an empty upload', using('one:/d'), { ...mounting('./d:/d:ro'), 'd/.gitkeep': '' }],
  ['an anonymous volume', using('one:/d'), mounting('/d')],
  ['a removed mount', using('one:/d'), file({ a: { image: 'x' } })],
  ['another volume at another target', using('one:/d'), using('two:/e')],
])('with %s', (_, first, second, flags = '') => {
  test('a deploy stops, and both ways that it prints work', async () => {
    const app = await deployed(first);
    const [before, old] = [app.view().serviceByName('app_a'), app.mount().Source];
    app.write(second);
    const { code, stdout, stderr } = await app.deploy(`-q ${flags}app`);
    expect([code, stdout]).toEqual([1, '']);
    expect(stderr).toContain(`in place of volume "${old}", which has files`);
    expect(app.view().serviceByName('app_a')).toBe(before);
    app.write(keeping(stderr));
    expect([(await app.deploy()).code, app.mount().Source]).toEqual([0, old]);
    app.write({ ...first, ...second });
    expect(await app.deploy(`${readFlag(stderr)} ${flags}app`)).toMatchObject({ code: 0 });
    expect(await app.deploy(`${flags}app`)).toMatchObject({ code: 0 });
  });

  test('an empty volume passes', async () => {
    const app = await deployed(first, '');
    app.write(second);
    expect(await app.deploy(`${flags}app`)).toMatchObject({ code: 0 });
  });
});

test.each(otherVolumes)('a removed stack does not come back on a new volume with %s', async (_, first, second) => {
  const app = await deployed(first);
  const old = app.mount().Source;
  await app.run('service rm app_a');
  app.write(second);
  const { code, stderr } = await app.deploy();
  expect([code, app.view().serviceByName('app_a')]).toEqual([1, undefined]);
  expect(await app.deploy(`--dry-run ${readFlag(stderr)} app`)).toMatchObject({
    stderr: expect.not.stringContaining('Error'),
  });
  expect(await app.deploy('other')).toMatchObject({ code: 0 });
  app.write(keeping(stderr));
  expect([(await app.deploy()).code, app.mount().Source]).toEqual([0, old]);
});

test('a dry run stops too, stack diff warns beside its plan, and a rollback goes on', async () => {
  const app = await deployed(using('one:/d'));
  app.write(using('two:/d'));
  expect(await app.deploy('--dry-run app')).toMatchObject(says(1, /^Error: compose.yaml:1: .*--leave-volume app_one/s));
  expect(await app.run('stack diff --resolve-image never app')).toMatchObject({
    ...says(1, /^WARNING: a deploy would stop: .*--leave-volume app_one/s),
    stdout: expect.stringContaining('~ service app_a'),
  });
  expect((await app.deploy('--leave-volume other app')).code).toBe(1);
  await app.deploy('--leave-volume app_one app');
  app.disk.use(assignedTask('new', { serviceName: 'app_a', spec: app.task() }));
  app.disk.contents.set('app_two', 'rows');
  expect([(await app.run('stack rollback -d --to 1 app')).code, app.mount().Source]).toEqual([0, 'app_one']);
});

test('a volume on no node passes, and one on a node that does not answer stops', async () => {
  const app = await project(using('one:/d'));
  await app.deploy();
  app.write(using('two:/d'));
  expect((await app.deploy()).code).toBe(0);
  await app.api.node.addNode('n2', { volumes: [{ name: 'app_two', usedBy: 'app_a.1', usedAt: 5 }] });
  app.write(using('one:/d'));
  expect(await app.deploy()).toMatchObject(says(1, /in place of volume "app_two"/));
});

const nfs = (key: string) => {
  const driver_opts = { type: 'nfs', o: 'addr=192.0.2.9', device: ':/export' };
  return file({ a: { image: 'x', volumes: [`${key}:/d`] } }, { volumes: { [key]: { driver_opts } } });
};
const services = (entries: object) => file(entries, { volumes: { one: {}, two: {} } });

test.each<[string, Files, Files, string?]>([
  ['a second volume', using('one:/d'), using('one:/d', 'two:/e')],
  ['the same volume at another target', using('one:/d'), using('one:/e')],
  ['another key for the same name', using('one:/d'), named('app_one')],
  ['another name for the same share', nfs('one'), nfs('two')],
  ['another read-only volume', using('one:/d:ro'), using('two:/d:ro')],
  ['a removed read-only mount', using('one:/d:ro'), using()],
  [
    'a volume that goes to another service',
    using('one:/d'),
    services({ a: { image: 'x' }, b: { image: 'y', volumes: ['one:/d'] } }),
  ],
  ['a pruned service', using('one:/d'), services({ b: { image: 'y', volumes: ['two:/d'] } }), '--prune '],
])('%s passes', async (_, first, second, flags = '') => {
  const app = await deployed(first);
  app.write(second);
  expect(await app.deploy(`${flags}app`)).toMatchObject({ code: 0 });
});

test('a removed stack comes back on its volume, also beside a new one', async () => {
  const app = await deployed(using('one:/d'));
  await app.run('service rm app_a');
  app.write(using('one:/d', 'two:/e'));
  expect(await app.deploy()).toMatchObject({ code: 0 });
});
