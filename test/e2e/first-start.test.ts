/**
 * A real PostgreSQL runs its init scripts once, and its image declares a volume, as the official
 * one does.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { pushImage } from '../fixtures/images.ts';
import { postgresImage } from '../fixtures/postgres.ts';
import { isAll } from '../support/tier.ts';
import { beCalm, formCluster } from './cluster.ts';
import { type Host, Hosts, hangMs, type Result } from './hosts.ts';
import { lacksPostgres } from './product.ts';

let hosts: Hosts;
let manager: Host;
/** What the latest deploy has printed so far. */
let printed = '';

const cli = (line: string) => manager.cli(line.split(' '));
const ok = (line: string) => manager.ok(line.split(' '));
const eventually = <T>(read: () => Promise<T>) => expect.poll(read, { timeout: hangMs, interval: 300 });
const query = (stack: string, sql: string) =>
  manager.ok(['exec', `${stack}_db`, 'psql', '-U', 'postgres', '-Atc', sql]);
const listTables = (stack: string) =>
  query(stack, "select tablename from pg_tables where schemaname = 'public' order by 1");
const listStates = (stack: string) => ok(`service ps --format {{.CurrentState}} ${stack}_db`);
const askDoctor = async () => (await cli('doctor')).stdout;

/** Waits until a task is refused, and returns the two lists of commands in its error. */
async function readRefusal(stack: string) {
  const readErrors = () => ok(`service ps --no-trunc --format {{.Error}} ${stack}_db`);
  await eventually(readErrors).toContain('PostgreSQL is not started');
  const [error] = /PostgreSQL is not started[^\n]*[^"\n]/.exec(await readErrors()) ?? [''];
  const [anew, keep] = error.split('. To start it').map((way) => way.match(/(?<=tscluster )[^>;]*[^>; ]/g) ?? []);
  return { anew, keep };
}

/** It gives up after one second. The server of the init scripts does not listen on TCP. */
const healthcheck = {
  test: 'psql -h 127.0.0.1 -U postgres -c "select 1"',
  interval: '500ms',
  timeout: '30s',
  retries: 2,
};

/** The database runs on the worker, whose daemon can restart without the API. */
function deploy(stack: string, script: string | undefined, service: object = {}, flag = '--wait'): Promise<Result> {
  const folder = join(hosts.dir, stack);
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, 'init.sql'), script ?? '');
  const scripts = script === undefined ? [] : ['./init.sql:/docker-entrypoint-initdb.d/init.sql:ro'];
  const db = {
    image: 'postgres:16',
    volumes: ['data:/var/lib/postgresql/data', ...scripts],
    healthcheck,
    deploy: {
      placement: { constraints: ['node.hostname==n2'] },
      update_config: { monitor: '1s' },
      restart_policy: { delay: '1s' },
    },
    ...service,
  };
  writeFileSync(join(folder, 'compose.yaml'), JSON.stringify({ services: { db }, volumes: { data: {} } }));
  printed = '';
  const args = `stack deploy ${flag} -c ${folder}/compose.yaml ${stack}`.split(' ');
  return manager.cli(args, '', hangMs, (text) => {
    printed += text;
  });
}

describe.skipIf(lacksPostgres)('a database on real hosts', () => {
  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'ini', network: '10.210.20', count: 2 });
    manager = hosts.host(1);
    hosts.mirrors = [await hosts.startRegistry()];
    await pushImage(hosts.mirrors[0], 'library/postgres:16', postgresImage(0, '/var/lib/postgresql/data', true));
    await formCluster(hosts, 1);
    await manager.ok(beCalm);
  });
  afterAll(() => hosts?.down());

  test('has all its tables if its init script outlasts its health check tenfold, and a restart of its daemon', async () => {
    // The script goes on when the test has made the file.
    const pause = "do $$ begin while pg_stat_file('go', true) is null loop perform pg_sleep(0.2); end loop; end $$;";
    const deployed = deploy('slow', `create table a (); select pg_sleep(10); ${pause} create table b ();`);
    await eventually(askDoctor).toMatch(/slow_db.1 has not passed its health check yet.*Connection refused/s);
    await hosts.host(2).stop();
    await hosts.host(2).start();
    await eventually(async () => (await cli('service explain slow_db')).stdout).toContain('Connection refused');
    await eventually(() => query('slow', 'select query from pg_stat_activity').catch(String)).toContain(
      "pg_stat_file('go'",
    );
    await eventually(async () => printed).toContain('Connection refused');
    await manager.ok(['exec', 'slow_db', 'touch', '/var/lib/postgresql/data/go']);
    expect(await deployed).toMatchObject({ code: 0 });
    expect(await listTables('slow')).toBe('a\nb\n');
    expect(await listStates('slow')).toMatch(/^Running[^\n]*\n$/);
    expect(await askDoctor()).not.toContain('slow_db');
  });

  test('is stopped for a failing check once it has its files', async () => {
    const { code, stderr } = await deploy('slow', undefined, { healthcheck: { ...healthcheck, test: 'false' } });
    expect([code, stderr]).toEqual([1, expect.stringContaining('unhealthy')]);
    expect(stderr).not.toContain('first start');
    await ok('stack rm slow');
  });

  test('fails its deploy if its init script fails, and the printed commands begin anew', async () => {
    const { code, stdout, stderr } = await deploy('bad', 'create table a (); create tabel b ();');
    expect([code, stdout + stderr]).toEqual([1, expect.stringContaining('syntax error')]);
    expect(stderr).toContain('its init scripts may not have finished, and will not run again');
    const { anew: commands, keep } = await readRefusal('bad');
    expect(stderr.match(/(?<=^ {6}tscluster )[^>\n]*[^> \n]/gm)).toEqual([...keep, ...commands]);
    expect(await askDoctor()).toContain('the first start of bad_db was interrupted');
    const outputs: string[] = [];
    for (const command of commands) outputs.push(await ok(command));
    expect(outputs[commands.indexOf('volume export --node n2 bad_data')]).toContain('PG_VERSION');
    expect(await deploy('bad', 'create table a (); create table b ();')).toMatchObject({ code: 0 });
    expect(await listTables('bad')).toBe('a\nb\n');
    expect(await askDoctor()).not.toContain('bad_db');
    await ok('stack rm bad');
  });

  if (isAll)
    test('is not healthy while its scripts run, although a check over the socket passes', async () => {
      const pause = "do $$ begin while pg_stat_file('go', true) is null loop perform pg_sleep(0.2); end loop; end $$;";
      const deployed = deploy('sock', `create table a (); commit; ${pause} create tabel b ();`, {
        healthcheck: { ...healthcheck, test: 'psql -U postgres -c "select 1"' },
      });
      await eventually(async () => (await cli('service explain sock_db')).stdout).toContain(
        'still runs its init scripts',
      );
      await eventually(() => listTables('sock').catch(String)).toBe('a\n');
      expect(await listStates('sock')).toMatch(/^Starting/);
      // The script's failure may end the container before this command has returned.
      await cli('exec sock_db touch /var/lib/postgresql/data/go');
      const { code, stderr } = await deployed;
      expect([code, stderr]).toEqual([1, expect.stringContaining('its init scripts may not have finished')]);
    });

  if (isAll)
    test('starts on its half-made files after the printed commands', async () => {
      for (const command of (await readRefusal('sock')).keep) await cli(command);
      await eventually(() => listTables('sock').catch(String)).toBe('a\n');
      expect(await deploy('sock', 'create table a ();')).toMatchObject({ code: 0 });
      expect(await askDoctor()).not.toContain('first start of sock_db');
      await ok('stack rm sock');
    });

  if (isAll)
    test('is not started after a power cut in its scripts, and starts after an import', async () => {
      await deploy('cut', 'create table a (); select pg_sleep(9999);', {}, '-d');
      await eventually(() => listTables('cut').catch(String)).toBe('a\n');
      await hosts.host(2).powerOff();
      await hosts.host(2).powerOn();
      await readRefusal('cut');
      expect(await askDoctor()).toContain('the first start of cut_db was interrupted');
      const tar = join(hosts.dir, 'whole.tar');
      await ok(`volume export -o ${tar} bad_data`);
      await ok('service stop cut_db');
      await ok(`volume import --replace -i ${tar} cut_data`);
      await ok('service start cut_db');
      await eventually(() => listTables('cut').catch(String)).toBe('a\nb\n');
      await ok('stack rm cut');
    });

  if (isAll)
    test.each([
      ['alone', ['CMD', 'pg_isready']],
      ['behind exit', ['CMD-SHELL', 'pg_isready || exit 1']],
      ['in a shell', ['CMD-SHELL', 'pg_isready']],
    ])('is stopped in its first start for a check whose program is missing: %s', async (name, test) => {
      const stack = name.replaceAll(' ', '');
      await deploy(
        stack,
        'select pg_sleep(9999);',
        { healthcheck: { ...healthcheck, test }, stop_grace_period: '1s' },
        '-d',
      );
      await eventually(() => ok(`service ps --no-trunc ${stack}_db`)).toContain('unhealthy container');
      await ok(`stack rm ${stack}`);
    });

  if (isAll)
    test('fails its deploy for a failed script without a health check too', async () => {
      const service = { healthcheck: { disable: true }, deploy: { update_config: { monitor: '5m' } } };
      const { code, stderr } = await deploy('plain', 'create tabel a ();', service);
      expect([code, stderr]).toEqual([1, expect.stringContaining('its init scripts may not have finished')]);
      await ok('stack rm plain');
    });

  if (isAll)
    test.each([
      ['timescale/timescaledb-ha:pg17', '/home/postgres/pgdata/data', undefined],
      ['library/postgres:18.3-alpine', '/var/lib/postgresql/18/docker', '/var/lib/postgresql'],
    ])('keeps its rows outside its named volume, at the PGDATA of %s', async (image, dataFolder, volume) => {
      const stack = volume === undefined ? 'ha' : 'new';
      await pushImage(hosts.mirrors[0], image, postgresImage(0, dataFolder, volume));
      expect(await deploy(stack, undefined, { image })).toMatchObject({ code: 0 });
      await query(stack, 'create table a ()');
      await ok(`service restart ${stack}_db`);
      expect(await listTables(stack)).toBe('a\n');
      await ok(`stack rm ${stack}`);
    });
});
