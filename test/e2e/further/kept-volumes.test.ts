/**
 * Services without a named volume keep their files on real hosts, which begin with 0.8.0.
 * PostgreSQL and nginx are real, and scripts stand in for the others. The tests build on each other.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { runCommand } from '../../../src/cli/testing/fake-daemon.ts';
import { buildImage, busyboxFiles, nginxImage, pushImage } from '../../fixtures/images.ts';
import { postgresImage } from '../../fixtures/postgres.ts';
import { BackupSite } from '../backup-site.ts';
import { beCalm, beQuick, containerMap, formCluster, nodeTable, postponeBackups, running } from '../cluster.ts';
import { execute, type Host, Hosts, hangMs, type Result, tscluster, until } from '../hosts.ts';
import { commitOf, connectPrevious, hasPreviousCommit, previousProgram } from '../previous-version.ts';
import { lacksPostgres } from '../product.ts';

let site: BackupSite;
let hosts: Hosts;
let manager: Host;

const data = '/var/lib/postgresql/data';
const search = '/usr/share/elasticsearch/data';
const ok = (line: string) => manager.ok(line.split(' '));
const sh = (service: string, script: string) => manager.ok(['exec', service, 'sh', '-c', script]);
const eventually = <T>(read: () => Promise<T>) =>
  expect.poll(() => read().catch(String), { timeout: hangMs, interval: 300 });
const listKept = async (stack: string) =>
  (await manager.ok(['volume', 'ls', '--format', '{{.Name}} {{.KeptFor}}'])).match(
    new RegExp(`^\\S+(?= ${stack}_)`, 'gm'),
  ) ?? [];

/** Makes an image whose program runs `script`, and `atStop` when it is stopped. */
function makeImage(
  program: string,
  volumes: readonly string[],
  { script = '', atStop = ':', files = {}, config = {} },
) {
  const file = `#!/bin/sh\ntrap '${atStop}; exit 0' TERM\n${script}\nsleep 1d &\nwait\n`;
  const Volumes = Object.fromEntries(volumes.map((path) => [path, {}]));
  return buildImage({
    files: { ...busyboxFiles(), [`/bin/${program}`]: { file, mode: 0o755 }, ...files },
    config: { Cmd: [program], Volumes, ...config },
  });
}

/** Its entry point copies the core once, with the times that it has in the image. */
const makeWordPress = (version: number) =>
  makeImage('apache', ['/var/www/html'], {
    script: '[ -e /var/www/html/core ] || cp -a /usr/src/core /var/www/html/',
    files: { '/usr/src/core': { file: `core ${version}` } },
  });
/** It brings its code in its volume, and gives that to its user at each start. */
const makeApp = (version: number) =>
  makeImage('app', ['/app'], { script: 'chown -R 33 /app', files: { '/app/code': { file: `code ${version}` } } });

async function pushImages(registry: string): Promise<void> {
  const images = {
    'wordpress:1': makeWordPress(1),
    'wordpress:2': makeWordPress(2),
    'app:1': makeApp(1),
    'app:2': makeApp(2),
    'plain:1': makeImage('idle', [], {}),
    'redis:7': makeImage('redis-server', ['/data'], { atStop: 'echo saved > /data/dump.rdb' }),
    // It lacks the folder, and is not root.
    'elasticsearch:8': makeImage('elasticsearch', [], { config: { User: '1000' } }),
    'postgres:15': postgresImage(0, data, true),
    'nginx:1': await nginxImage(),
  };
  for (const [name, image] of Object.entries(images)) await pushImage(registry, `library/${name}`, image);
}

function writeStack(stack: string, services: Record<string, object>, volumes = {}): string {
  const folder = join(hosts.dir, stack);
  mkdirSync(join(folder, 'theme'), { recursive: true });
  writeFileSync(join(folder, 'theme/style'), 'style');
  const deploy = { update_config: { monitor: '1s' }, placement: { constraints: ['node.role==worker'] } };
  const entries = Object.entries(services).map(([key, one]) => [
    key,
    { ...one, deploy: { ...deploy, ...one['deploy'] } },
  ]);
  writeFileSync(join(folder, 'compose.yaml'), JSON.stringify({ services: Object.fromEntries(entries), volumes }));
  return join(folder, 'compose.yaml');
}

const tryDeploy = (stack: string, services: Record<string, object>, volumes = {}): Promise<Result> =>
  manager.cli(['stack', 'deploy', '-c', writeStack(stack, services, volumes), stack]);

async function deploy(stack: string, services: Record<string, object>, volumes = {}): Promise<string> {
  const { code, stderr } = await tryDeploy(stack, services, volumes);
  expect(code, stderr).toBe(0);
  return stderr;
}

/** Runs the commands of a refusal in a shell. `change` takes the place of its comment. */
async function follow(refusal: string, change: () => Promise<unknown>): Promise<void> {
  const env = { PATH: `${dirname(tscluster)}:${process.env['PATH']}`, TSCLUSTER_HOST: `unix://${manager.socket}` };
  for (const line of refusal.match(/(?<=^ +)(tscluster|#) .*/gm) ?? expect.fail(refusal)) {
    if (line.startsWith('#')) await change();
    else expect(await execute('bash', ['-o', 'pipefail', '-c', line], { env })).toMatchObject({ code: 0 });
  }
}

const six = {
  wp: { image: 'wordpress:1' },
  theme: { image: 'wordpress:1', volumes: ['./theme:/var/www/html/wp-content/themes/mine:ro'] },
  aof: { image: 'redis:7', command: 'redis-server --appendonly yes' },
  anon: { image: 'plain:1', volumes: ['/uploads'] },
  pg: { image: 'postgres:15', volumes: ['data:/var/lib/postgresql'] },
  es: { image: 'elasticsearch:8' },
};
const folders = { wp: '/var/www/html', theme: '/var/www/html', aof: '/data', anon: '/uploads', es: search };
const query = (sql: string, service = 'six_pg') => manager.ok(['exec', service, 'psql', '-U', 'postgres', '-Atc', sql]);

async function writeAll(text: string, keys = Object.keys(folders)): Promise<void> {
  for (const key of keys) await sh(`six_${key}`, `echo ${text} > ${folders[key]}/note`);
  await until('the database', () =>
    query(`drop table if exists notes; create table notes as select '${text}' as note`),
  );
}

async function expectAll(text: string): Promise<void> {
  for (const [key, folder] of Object.entries(folders))
    await eventually(() => sh(`six_${key}`, `cat ${folder}/note`).then((note) => `${key} ${note}`)).toBe(
      `${key} ${text}\n`,
    );
  await eventually(() => query('select note from notes')).toBe(`${text}\n`);
}

/** Stops all daemons, the manager first, and starts today's, the manager last. */
async function upgradeAll(): Promise<void> {
  for (const host of hosts.hosts) await host.stop();
  for (const host of hosts.hosts.toReversed())
    await site.start(host, () => host.start(host === manager ? ['--api-addr', '0.0.0.0:2376'] : []));
  await until(
    'all are ready',
    async () => (await nodeTable(manager)).every(({ status }) => status === 'Ready') || undefined,
  );
}

describe.skipIf(lacksPostgres || !hasPreviousCommit(commitOf['0.8.0']))('anonymous volumes on real hosts', () => {
  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'kep', network: '10.210.77', count: 3 });
    site = new BackupSite(hosts, { restic: 'this system', storage: 'a local folder' }, undefined);
    manager = hosts.host(1);
    hosts.mirrors = [await hosts.startRegistry()];
    const [previous] = await Promise.all([previousProgram(commitOf['0.8.0']), pushImages(hosts.mirrors[0])]);
    for (const host of hosts.hosts) await host.startEngine(process.execPath, [previous, 'daemon', ...host.daemonFlags]);
    await formCluster(hosts, 1);
    await manager.ok(beCalm);
    const file = writeStack('six', six, { data: {} });
    await connectPrevious(previous, manager).ok(['stack', 'deploy', '--detach=false', '-c', file, 'six']);
  });
  afterAll(() => site?.down());

  test('an upgrade adopts them without a restart, and they outlast the next one', async () => {
    await writeAll('one', ['wp', 'theme', 'aof', 'anon']);
    const before = await containerMap(hosts);
    await upgradeAll();
    await eventually(() => listKept('six')).toHaveLength(5);
    expect(await containerMap(hosts)).toBe(before);
    // 0.8.0 has given this one no volume.
    await ok('service restart six_es');
    await sh('six_es', `echo one > ${search}/note`);
    await Promise.all(Object.keys(six).map((key) => ok(`service update --force six_${key}`)));
    await expectAll('one');
    expect(await deploy('six', six, { data: {} })).not.toContain('WARNING');
  });

  test('they move with a drain, and outlast a boot', async () => {
    for (const name of ['n2', 'n3']) {
      await ok(`node update --availability drain --detach=false ${name}`);
      await ok(`node update --availability active ${name}`);
      await expectAll('one');
    }
    await hosts.host(2).powerOff();
    await hosts.host(2).powerOn();
    await expectAll('one');
  });

  test('they outlast their stack and a prune', async () => {
    await ok('stack rm --detach=false six');
    await ok('volume prune -f');
    await deploy('six', six, { data: {} });
    await expectAll('one');
  });

  test('they are saved and restored', async () => {
    await ok(`secret create offsite ${site.envFile()}`);
    await manager.ok(postponeBackups);
    await ok('update --backup-to offsite');
    await ok('backups run');
    await writeAll('two');
    const names = await listKept('six');
    expect(names).toHaveLength(6);
    for (const name of names) await ok(`volume restore --force --partial ${name}`);
    await expectAll('one');
  });

  test("a database's volume gets the right path by the printed commands", async () => {
    const mended = { ...six, pg: { image: 'postgres:15', volumes: [`data:${data}`] } };
    const { code, stderr } = await tryDeploy('six', mended, { data: {} });
    expect([code, stderr]).toEqual([1, expect.stringContaining('--replace six_data')]);
    await follow(stderr, () => deploy('six', mended, { data: {} }));
    await expectAll('one');
  });

  test('a volume below a kept one gets its files by the printed command', async () => {
    await sh('six_wp', 'mkdir -p /var/www/html/up && echo photo > /var/www/html/up/photo');
    const services = { wp: { ...six.wp, volumes: ['up:/var/www/html/up'] } };
    const { code, stderr } = await tryDeploy('six', services, { up: {} });
    expect(code).toBe(1);
    await follow(stderr, () => deploy('six', services, { up: {} }));
    expect(await sh('six_wp', 'cd /var/www/html && cat note up/photo')).toBe('one\nphoto\n');
    await ok('stack rm --volumes six');
    expect(await listKept('six')).toEqual([]);
  });

  test('code in a volume follows the image, unless the volume was written', async () => {
    const stack = (version: number) => ({
      wp: { image: `wordpress:${version}`, volumes: ['content:/var/www/html/wp-content'] },
      owned: { image: `app:${version}` },
      many: {
        image: `app:${version}`,
        deploy: { replicas: 2, update_config: { order: 'start-first', monitor: '1s' } },
      },
    });
    await deploy('code', stack(1), { content: {} });
    await sh('code_many.1', 'echo old > /app/compiled');
    await deploy('code', stack(2), { content: {} });
    // What an entry point has copied is data, as in Compose.
    expect(await sh('code_wp', 'cat /var/www/html/core')).toBe('core 1');
    for (const name of ['code_owned', 'code_many.1']) expect(await sh(name, 'cat /app/*')).toBe('code 2');
    expect(await listKept('code')).toHaveLength(1);
    await ok('stack rm --volumes code');
  });

  test("a new image never replaces the old one's file that has been written", async () => {
    await deploy('seed', { a: { image: 'app:1' } });
    await sh('seed_a', 'echo " and rows" >> /app/code');
    await eventually(() => listKept('seed')).toHaveLength(1);
    const { code, stderr } = await tryDeploy('seed', { a: { image: 'app:2' } });
    expect([code, stderr]).toEqual([1, expect.stringContaining('has filled it')]);
    const [, line, entry] = /- (\{.*?\}) {2}# .*top-level volumes: (.*)/.exec(stderr) ?? expect.fail(stderr);
    await deploy('seed', { a: { image: 'app:2', volumes: [parse(line)] } }, parse(entry));
    expect(await sh('seed_a', 'cat /app/code')).toBe('code 1 and rows\n');
    await ok('stack rm --volumes seed');
  });

  test('a failed init script is not taken for a database', async () => {
    mkdirSync(join(hosts.dir, 'cut'), { recursive: true });
    const script = (text: string) => writeFileSync(join(hosts.dir, 'cut/init.sql'), text);
    const db = { image: 'postgres:15', volumes: ['./init.sql:/docker-entrypoint-initdb.d/init.sql:ro'] };
    const services = { db: { ...db, deploy: { update_config: { monitor: '2m' }, restart_policy: { delay: '1s' } } } };
    script('create table a (); select pg_sleep(3); create tabel b ();');
    const { code, stderr } = await tryDeploy('cut', services);
    expect(code, stderr).toBe(1);
    for (const line of stderr
      .match(/(?<=^ {6}tscluster )[^>\n]*[^> \n]/gm)
      ?.filter((one) => !/accept|run|restart/.test(one)) ?? expect.fail(stderr))
      await ok(line);
    script('create table a (); create table b ();');
    await deploy('cut', { db });
    await eventually(() => query("select count(*) from pg_tables where schemaname = 'public'", 'cut_db')).toBe('2\n');
    await ok('stack rm --volumes cut');
  });

  test('a key for previews removes one whose database has no named volume, and deploys the next', async () => {
    const home = join(hosts.dir, 'ci');
    mkdirSync(home);
    const local = { env: { TSCLUSTER_HOST: `unix://${manager.socket}` }, cwd: home };
    expect(await runCommand(['access', 'create', '--stack', 'pr-*', 'previews'], local)).toMatchObject({ code: 0 });
    const asCi = async (line: string) => {
      const { code, stderr } = await runCommand(line.split(' '), { env: { DOCKER_CONFIG: home }, cwd: home });
      expect(code, stderr).toBe(0);
    };
    const file = writeStack('preview', { db: { image: 'postgres:15' } });
    await asCi(`--context ./previews.tar stack deploy -c ${file} pr-1`);
    await eventually(() => listKept('pr-1')).toHaveLength(1);
    await asCi(`--context ./previews.tar stack deploy -c ${file} pr-3`);
    await eventually(() => listKept('pr-3')).toHaveLength(1);
    await asCi('--context ./previews.tar stack rm --volumes pr-1');
    await asCi('--context ./previews.tar stack rm --volumes pr-3');
    expect([...(await listKept('pr-1')), ...(await listKept('pr-3'))]).toEqual([]);
  });

  test('nginx and a plain Redis fail over, a site waits, and the old Redis changes nothing when it returns', async () => {
    await ok('node update --availability pause n3');
    await deploy('off', { web: { image: 'nginx:1' }, cache: { image: 'redis:7' }, wp: { image: 'wordpress:1' } });
    await ok('node update --availability active n3');
    await sh('off_cache', 'echo old > /data/dump.rdb');
    await eventually(() => listKept('off')).toHaveLength(1);
    await manager.ok(beQuick);
    await hosts.host(2).cut();
    for (const name of ['off_web', 'off_cache'])
      await eventually(() => running(manager, name)).toMatchObject([{ node: 'n3' }]);
    await manager.ok(beCalm);
    expect(await running(manager, 'off_wp')).not.toMatchObject([{ node: 'n3' }]);
    const successor = await running(manager, 'off_cache');
    await hosts.host(2).heal();
    await eventually(() => ok('service ps --format {{.CurrentState}} off_cache')).toContain('Shutdown');
    await eventually(() => sh('off_wp', 'cat /var/www/html/core')).toBe('core 1');
    expect([await running(manager, 'off_cache'), (await listKept('off')).length]).toMatchObject([
      [{ id: successor[0].id }],
      1,
    ]);
  });
});
