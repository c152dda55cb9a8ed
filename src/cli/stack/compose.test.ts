/** Folders as Compose's users have them, against the real API. The nodes' answers are given. */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import {
  mkdirSync,
  mkdtempSync,
  renameSync,
  rmSync,
  symlinkSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { Readable } from 'node:stream';
import { describe, expect, onTestFinished, test } from 'vitest';
import { TestApi } from '../../api/testing/fake-node.ts';
import { createClient } from '../../client/index.ts';
import { ClusterError } from '../../lib/errors.ts';
import { readTar } from '../../lib/tar.ts';
import type { NodePaths } from '../../model/messages/paths.ts';
import { runCommand } from '../testing/fake-daemon.ts';

type Files = Record<string, string | Buffer | object>;

async function project(files: Files) {
  const api = await TestApi.make();
  const top = mkdtempSync(join(tmpdir(), 'tsc-compose-'));
  await api.app.listen({ path: join(top, 'api.sock') });
  onTestFinished(async () => {
    await api.app.close();
    rmSync(top, { recursive: true });
  });
  const env = { TSCLUSTER_HOST: `unix://${top}/api.sock`, PATH: process.env['PATH'], HOME: top };
  const self = {
    cwd: join(top, 'app'),
    /** Undefined: the daemon is a release. */
    nodes: [node('n1')] as NodePaths[] | undefined,
    view: () => api.node.store.view,
    path: (name: string) => join(self.cwd, name),
    write(more: Files) {
      for (const [name, content] of Object.entries(more)) {
        mkdirSync(dirname(self.path(name)), { recursive: true });
        writeFileSync(
          self.path(name),
          typeof content === 'string' || Buffer.isBuffer(content) ? content : JSON.stringify(content),
        );
      }
    },
    track: () => execFileSync('sh', ['-c', 'git init -qb main && git add .'], { cwd: self.cwd, env }),
    move() {
      renameSync(self.cwd, join(top, 'other'));
      self.cwd = join(top, 'other');
    },
    run: (line: string) =>
      runCommand(line.trim().split(' '), {
        env,
        cwd: self.cwd,
        createClient: async (endpoint) =>
          Object.assign(createClient(endpoint), {
            findPaths: async () => self.nodes ?? Promise.reject(new ClusterError('not_found', 'page not found')),
          }),
      }),
    deploy: (rest = 'app') => self.run(`stack deploy -d --resolve-image never ${rest}`),
    task: (name = 'app_a') => self.view().serviceByName(name)?.spec.TaskTemplate ?? expect.fail(`no ${name}`),
    mount: (name?: string) => self.task(name).ContainerSpec.Mounts?.[0],
    secret: () => self.task().ContainerSpec.Secrets?.[0]?.SecretID,
  };
  self.write(files);
  return self;
}

function node(Hostname: string, State: NodePaths['State'] = 'answered', ...Paths: string[]): NodePaths {
  return { Hostname, State, Paths };
}

const file = (services: object, more = {}) => ({ 'compose.yaml': { services, ...more } });
const mounting = (...volumes: unknown[]) => file({ a: { image: 'x', volumes } });
const long = (more: object) => ({ type: 'bind', source: './d', target: '/d', ...more });
const says = (code: number, pattern: RegExp) => ({ code, stderr: expect.stringMatching(pattern) });
const binary = Buffer.from([1, 0, 2]);

describe('a relative mount', () => {
  test.each<[unknown, Files, string]>([
    ['./d:/d', {}, 'volume'],
    ['./d:/d', { 'd/.gitkeep': '', 'd/logs/.gitkeep': '' }, 'volume'],
    ['./d:/d', { d: 'text' }, 'files'],
    ['./d:/d:ro', { d: binary }, 'files'],
    ['./d:/d:ro', { d: '' }, 'files'],
    ['./d:/d', { 'd/a': binary }, 'files'],
    ['./d:/d:rshared', {}, 'bind'],
    ['../d:/d', {}, 'bind'],
    [long({ bind: { create_host_path: true } }), {}, 'bind'],
    [long({ 'x-mount': 'bind' }), { d: 'text' }, 'bind'],
    [long({ 'x-mount': 'volume' }), { 'd/a': 'text' }, 'volume'],
    [long({ 'x-mount': 'files' }), { d: binary }, 'files'],
  ])('%j with %j is planned as %s', async (mount, files, Kind) => {
    const app = await project({ ...mounting(mount), ...files });
    app.track();
    const { stdout } = await app.run('stack diff --resolve-image never --format json app');
    expect(JSON.parse(stdout).at(-1).Mounts).toMatchObject([{ Target: '/d', Kind }]);
  });

  test.each<[string[], Files, RegExp]>([
    [['./d:/d'], { 'd/.gitkeep': '', 'd/base': binary, '.gitignore': 'base' }, /may be data.*files.*volume.*bind/s],
    [['./d:/var/lib/mysql'], { 'd/base': binary }, /may be data/],
    [['./d:/d'], { d: binary }, /without text/],
    [['./acme.json:/d'], { 'acme.json': '' }, /without text/],
    [['./d:/d:ro'], {}, /does not exist/],
    [['./site.conf:/d'], {}, /does not exist/],
    [['./d:/d', './d/e:/e'], {}, /would not see its files.*"\.\/d\/e:\/d\/e"/],
  ])('%j with %j is refused', async (mounts, files, pattern) => {
    const app = await project({ ...mounting(...mounts), ...files });
    app.track();
    expect(await app.deploy()).toMatchObject(says(1, pattern));
    expect(app.view().count('service') + app.view().count('secret')).toBe(0);
  });

  test('is one volume for all its users and checkouts, whatever appears at the path later', async () => {
    const app = await project(
      file({ a: { image: 'x', volumes: ['./d:/d'] }, b: { image: 'x', volumes: ['./d/:/e:ro'] } }),
    );
    await app.deploy();
    const Source = 'app.d.548ab92c';
    expect(app.mount()).toMatchObject({ Source, VolumeOptions: { Labels: { 'tscluster.one-node': 'true' } } });
    expect(app.mount('app_b')).toMatchObject({ Source, ReadOnly: true });
    app.move();
    app.write({ 'd/base': binary });
    app.nodes = [node('n1', 'answered', app.path('d')), node('n2', 'silent')];
    expect((await app.deploy()).stdout).toContain('0 new, 0 changed');
  });

  test('stays a bind where a node has it, also from another checkout and under another name', async () => {
    const app = await project(mounting('./d:/d'));
    const bind = { Type: 'bind', Source: app.path('d'), Target: '/d' };
    app.nodes = [node('n1', 'answered', bind.Source), node('n2')];
    expect(await app.deploy()).toMatchObject(says(0, /missing on n2.*node.hostname==n1/));
    app.nodes = [node('n1')];
    expect(await app.deploy()).toMatchObject(says(0, /is on no node/));
    app.move();
    expect(await app.deploy()).toMatchObject(says(0, /stays bound/));
    expect(app.mount()).toEqual(bind);
    app.write(file({ b: { image: 'x', volumes: ['./d:/d'] } }));
    await app.deploy('--prune app');
    expect(app.mount('app_b')).toEqual(bind);
  });

  test('becomes no new volume while a node is silent, but travels', async () => {
    const app = await project(mounting('./d:/d'));
    app.nodes = [node('n1'), node('n2', 'silent')];
    expect(await app.deploy()).toMatchObject(says(1, /on n2, which cannot be asked/));
    app.write({ d: 'text' });
    expect(await app.deploy()).toMatchObject({ code: 0, stderr: '' });
  });

  test.each([[[node('n1'), node('n2', 'outdated')]], [undefined]])('is a bind beside a release: %j', async (nodes) => {
    const app = await project(mounting('./d:/d'));
    app.nodes = nodes;
    expect(await app.deploy()).toMatchObject(says(0, /first upgrade tscluster on \w/));
    expect(app.mount()?.Type).toBe('bind');
  });
});

describe('what travels', () => {
  test('rolls its users when its content changes, and returns with a rollback, at the largest size', async () => {
    const app = await project({ ...mounting('./d:/d:ro'), d: randomBytes(2 ** 20 - 512) });
    await app.deploy();
    const first = app.secret();
    app.move();
    utimesSync(app.path('d'), 0, 0);
    expect((await app.deploy()).stdout).toContain('0 new, 0 changed');
    app.write({ d: randomBytes(2 ** 20 - 512) });
    expect(await app.deploy()).toMatchObject({ code: 0, stdout: expect.stringContaining('rolls app_a') });
    expect(app.secret()).not.toBe(first);
    await app.run('stack rollback -d app');
    expect(app.secret()).toBe(first);
    truncateSync(app.path('d'), 2 ** 36);
    expect(await app.deploy()).toMatchObject(says(1, /1 MiB.*COPY/));
  });

  test('leaves out .git, secrets and ignored files, and follows no link', async () => {
    const a = { image: 'x', build: '.', volumes: ['.:/app'] };
    const app = await project({
      ...file({ a }, { secrets: { s: { file: 'key' } } }),
      key: 'k',
      '.gitignore': 'cache',
      'cache/a': 'a',
      '../outer': 'o',
    });
    symlinkSync('../outer', app.path('link'));
    app.track();
    app.write({ new: 'n' });
    expect(await app.deploy()).toMatchObject(says(0, /the image has it already.*without cache.*links out/s));
    const archive = Buffer.from(app.view().get('secret', app.secret()).spec.Data, 'base64');
    const entries = [];
    for await (const { entry } of readTar(Readable.from([archive]))) entries.push(`${entry.type} ${entry.name}`);
    expect(entries).toEqual([
      'folder files',
      'file files/.gitignore',
      'file files/compose.yaml',
      'link files/link',
      'file files/new',
    ]);
    app.write(mounting('./link:/d:ro'));
    expect(await app.deploy()).toMatchObject(says(1, /link out of the project/));
  });

  test('does not turn into a volume in a checkout that lacks it', async () => {
    const app = await project({ ...mounting('./d:/d'), d: 'text' });
    await app.deploy();
    rmSync(app.path('d'));
    expect(await app.deploy()).toMatchObject(says(1, /has travelled/));
  });
});

describe('names', () => {
  test('the argument wins over COMPOSE_PROJECT_NAME, and that over name', async () => {
    const services = { a: { image: 'x', hostname: '${COMPOSE_PROJECT_NAME:?}' } };
    const app = await project(file({ a: { image: 'x' } }));
    expect(await app.deploy('')).toMatchObject(says(1, /has no name/));
    app.write(file(services, { name: '${COMPOSE_PROJECT_NAME:-one}' }));
    await app.deploy('');
    await app.deploy('two');
    app.write({ ...file(services, { name: 'one' }), '.env': 'COMPOSE_PROJECT_NAME=three' });
    await app.deploy('');
    await app.deploy('four');
    const seen = ['one', 'two', 'three', 'four'].map((stack) => app.task(`${stack}_a`).ContainerSpec.Hostname);
    expect(seen).toEqual(['one', 'two', 'three', 'three']);
  });

  test('COMPOSE_FILE of .env counts, unless -c is given or a stack would lose its volume', async () => {
    const app = await project({
      ...file({ a: { image: 'x', volumes: ['v:/d'] } }, { volumes: { v: {} } }),
      'prod.yaml': { volumes: { v: { name: 'prod' } } },
      '.env': 'COMPOSE_FILE=compose.yaml:prod.yaml',
    });
    await app.deploy('-c compose.yaml app');
    expect(await app.deploy()).toMatchObject(says(0, /without COMPOSE_FILE.*"app_v"/));
    await app.deploy('new');
    expect([app.mount()?.Source, app.mount('new_a')?.Source]).toEqual(['app_v', 'prod']);
  });

  test('a volume keeps the name that it got from an unset COMPOSE_PROJECT_NAME', async () => {
    const named = (name: string) => file({ a: { image: 'x', volumes: ['v:/d'] } }, { volumes: { v: { name } } });
    const app = await project(named('shop-db'));
    await app.deploy();
    app.write(named('${COMPOSE_PROJECT_NAME:-shop}-db'));
    expect(await app.deploy()).toMatchObject(says(0, /without COMPOSE_PROJECT_NAME/));
    await app.deploy('new');
    expect([app.mount()?.Source, app.mount('new_a')?.Source]).toEqual(['shop-db', 'new-db']);
  });

  test('no name stands for two services', async () => {
    const app = await project(
      file({ a: { image: 'x', container_name: 'b' }, b: { image: 'x', links: ['a:db', 'a:a'] } }),
    );
    expect(await app.deploy()).toMatchObject(says(0, /"b" also stands for another service/));
    expect(app.task().Networks?.[0]?.Aliases).toEqual(['a', 'db']);
    app.write(file({ 'a.b': { image: 'x' }, 'a-b': { image: 'x' } }));
    expect(await app.deploy()).toMatchObject(says(1, /has the same name/));
  });

  test('labels win over label_file', async () => {
    const app = await project({ ...file({ a: { image: 'x', label_file: 'l', labels: { b: '3' } } }), l: 'a.a=1\nb=2' });
    await app.deploy();
    expect(app.task().ContainerSpec.Labels).toMatchObject({ 'a.a': '1', b: '3' });
  });
});

describe('the report', () => {
  const runs = `services:
  db:
    image: postgres:17
    expose: [5432]
    x-shedule: "@daily"
  dump:
    image: postgres:17
    command: pg_dump
    x-schedule: 0 0 */2 * 1
    volumes:
      - /srv/dumps:/dumps
`;
  const linesOf = (text: string) => text.split('\n').filter((line) => /^\S/.test(line));
  const warnings = [
    /^Ignoring unsupported options: x-shedule$/,
    /^compose.yaml:5: .*runs all the time: write "x-schedule:"/,
    /^compose.yaml:2: .*empty after each restart.*db-data:\/var\/lib\/postgresql\/data/,
    /^compose.yaml:9: .*x-schedule: "0 0 \*\/2 \* \+1"/,
    /^compose.yaml:11: .*\/srv\/dumps is on no node/,
  ].map((pattern) => expect.stringMatching(pattern));

  test('only warns of what a release deploys', async () => {
    const { code, stderr } = await (await project({ 'compose.yaml': runs })).deploy();
    expect([code, ...linesOf(stderr)]).toEqual([0, ...warnings]);
  });

  test('has all obstacles at once, before the build', async () => {
    const more = `  job:
    imgae: x
    x-schedule: */5 * * * * # often
  web:
    build: .
    env_file: absent
    x-routes: ["example.org:80"]
    ports: ["80:3000"]
    volumes: ["./d:/d"]
`;
    const app = await project({ 'compose.yaml': runs + more, d: binary });
    const { code, stderr } = await app.deploy('--build app');
    const obstacles = [
      /5 obstacles/,
      /:14: .*x-schedule: "\*\/5 \* \* \* \*"$/,
      /:13: .*did you mean image/,
      /:17: .*absent/,
      /:20: .*\.\/d/,
      /:19: .*"8080:3000"/,
    ];
    expect([code, ...linesOf(stderr)]).toEqual([1, ...warnings, ...obstacles.map((one) => expect.stringMatching(one))]);
  });

  test.each([
    '{"password":"hunter"}',
    'password: hunter',
    "rails['smtp_password'] = 'hunter'",
    'Authorization: Bearer hunter',
    'u:hunter@tcp(db)/x',
    'postgres://u:a@hunter@db',
    'mysqladmin ping -phunter',
    'redis-cli -a hunter ping',
  ])('of stack diff hides %s', async (value) => {
    const app = await project(file({ a: { image: 'x' } }));
    await app.deploy();
    app.write(file({ a: { image: 'x', environment: { A: value }, command: value, healthcheck: { test: value } } }));
    const { stdout } = await app.run('stack diff --resolve-image never app');
    expect(stdout.match(/hidden|hunter/g)).toEqual(['hidden', 'hidden', 'hidden']);
  });
});
