/** What stacks/postgres/README.md promises, by its own steps. Those that restore need the backup. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { writeFiles } from '../../../scripts/package/tree.ts';
import { envText, password } from '../../e2e/backup-site.ts';
import { nodeTable, postponeBackups } from '../../e2e/cluster.ts';
import { type Host, until } from '../../e2e/hosts.ts';
import { PostgresSite, taskOf } from '../postgres-site.ts';
import { readStack } from '../stacks.ts';

const postgres = PostgresSite.run({
  prefix: 'aph',
  network: '10.204.18',
  spares: 4,
  hasRegistry: false,
  dataPath: 'plain',
});
const ok = (...args: string[]) => postgres.site.manager.ok(args);

const listInvoices = "SELECT string_agg(customer, ' ' ORDER BY customer) FROM invoices";
const sortedAsInDocker = 'apple banana Émile Zebra';

async function runAsApp(script: string): Promise<string> {
  const login = 'export PGPASSWORD="$(cat /run/secrets/postgres_db_password)"';
  return (await postgres.site.exec('shop_web.1', 'sh', '-c', `${login}; ${script}`)).trim();
}

function askAsApp(sql: string): Promise<string> {
  return runAsApp(`psql -Atc "${sql}"`);
}

async function destroy(...hosts: Host[]): Promise<void> {
  await postgres.powerOff(...hosts);
  for (const { dir } of hosts) rmSync(join(dir, 'data'), { recursive: true });
}

test("an application reaches neither etcd, Patroni's API nor the archive, and is no superuser", async () => {
  const { site } = postgres;
  for (const [name, rest] of Object.entries({ 'etcd-1': '2379/health', 'pg-1': '8008/patroni', archive: '8080/' })) {
    const [address] = (await site.exec('postgres_pg.2', 'getent', 'hosts', name)).split(' ');
    const request = ['curl', '-sS', '--connect-timeout', '3', `http://${address}:${rest}`];
    await site.exec('postgres_pg.2', ...request);
    await expect(site.exec('shop_web.1', ...request)).rejects.toThrow(/ended with (7|28):/);
  }
  expect(await postgres.query('postgres_pg.1', 'SELECT rolname FROM pg_roles WHERE rolsuper')).toBe('postgres');
  expect(await ok('stack', 'services', '--format', '{{.Ports}}', 'postgres')).toMatch(/^\s*$/);
});

test('a deploy under another name is another database, and no client can take the name of a member', async () => {
  const { site } = postgres;
  await postgres.deploy('second');
  const network = 'name=second_clients,alias=pg-1,alias=pg-2,alias=pg-3';
  await ok(
    'service',
    'create',
    '--name',
    'namesake',
    '--init',
    '--network',
    network,
    'postgres/postgres',
    'sleep',
    '1d',
  );
  // New proxies have no earlier address to fall back on.
  await ok('service', 'restart', 'second_primary');
  const sql = 'SELECT system_identifier FROM pg_control_system()';
  const reached = (await site.exec('second_pg.1', 'psql', '-h', 'primary', '-Atc', sql)).trim();
  expect(reached).toBe(await postgres.query('second_pg.2', sql));
  expect(reached).not.toBe(await postgres.query('postgres_pg.2', sql));
  await ok('service', 'rm', 'namesake');
  await ok('stack', 'rm', '--volumes', 'second');
  await postgres.expectWhole();
});

test('a client that stops reading a large result, or is paused in a transaction, keeps its connection', async () => {
  const large = "COPY (SELECT repeat('x', 1000) FROM generate_series(1, 100000)) TO STDOUT";
  const outputs = await Promise.all([
    runAsApp(`psql -c "${large}" | { sleep 70; wc -l; }`),
    runAsApp(`psql -qAt -1 -c 'SELECT 1' -c '\\! kill -STOP $PPID; sleep 70; kill -CONT $PPID' -c 'SELECT 2'`),
  ]);
  expect(outputs).toEqual(['100000', '1\n2']);
});

test("a dump of a database like that of Docker's image loads, and sorts as before", async () => {
  const asAdmin = (line: string) => postgres.onLaptop(`tscluster exec -e PGHOST=primary postgres_pg.1 ${line}`);
  const rows = "SELECT unnest('{Zebra,apple,Émile,banana}'::text[]) AS customer";
  await asAdmin('createdb --template template0 --locale en_US.utf8 shop');
  await asAdmin(`psql -c "CREATE EXTENSION pgcrypto; CREATE TABLE invoices AS ${rows}" shop`);
  await asAdmin('pg_dump -U postgres -Fc shop > shop.dump');
  await postgres.follow('Move a database in');
  expect(await askAsApp(listInvoices)).toBe(sortedAsInDocker);
});

test('a deploy changes a setting and a password in all members', async () => {
  const [primary] = await postgres.members();
  await postgres.query(taskOf(primary.name), "ALTER USER postgres PASSWORD 'changed'");
  writeFiles(postgres.project, {
    'patroni.yml': postgres.readFile('patroni.yml').replace('128MB', '96MB'),
    '.env': postgres.readFile('.env').replace(/(?<=ADMIN_PASSWORD=).*/, 'changed'),
  });
  postgres.beginMeasuring();
  await postgres.deploy('postgres');
  await postgres.expectWhole();
  postgres.reportPause('an update');
  for (const slot of [1, 2, 3]) expect(await postgres.query(`postgres_pg.${slot}`, 'SHOW shared_buffers')).toBe('96MB');
});

test('a backup under load pauses no member, and causes no failover', async () => {
  const repository = join(postgres.site.hosts.dir, 'offsite');
  writeFiles(postgres.project, { 'restic.env': envText({ RESTIC_REPOSITORY: repository, RESTIC_PASSWORD: password }) });
  await ok('secret', 'create', 'offsite', join(postgres.project, 'restic.env'));
  await ok(...postponeBackups);
  await ok('update', '--backup-to', 'offsite');
  const [{ name, timeline }] = await postgres.members();
  const pgbench = (...args: string[]) => postgres.site.exec(taskOf(name), 'pgbench', ...args, 'app');
  await pgbench('--initialize', '--scale=3');
  postgres.beginMeasuring();
  const [output] = await Promise.all([postgres.follow('Back it up'), pgbench('--client=4', '--rate=100', '--time=30')]);
  expect(output.match(/(?<=saved )\S+(?= from node)/g)).toEqual(['postgres_archive']);
  await postgres.expectWhole();
  postgres.reportPause('a backup');
  expect((await postgres.members())[0]).toMatchObject({ name, timeline });
});

test('a dropped table comes back from the archive, and the live database keeps its later rows', async () => {
  await askAsApp('DROP TABLE invoices');
  await postgres.follow('Fetch a table back');
  expect(await askAsApp(listInvoices)).toBe(sortedAsInDocker);
  await postgres.expectRows();
});

test('after a power cut of all hosts, the database returns by itself with every row', async () => {
  const hosts = postgres.site.reachable;
  postgres.beginMeasuring();
  await postgres.powerOff(...hosts);
  await postgres.powerOn(...hosts);
  await postgres.expectWhole();
  postgres.reportPause('a power cut of all hosts');
});

test('a member that has missed too much fails its health check, until it has copied the primary', async () => {
  const { site } = postgres;
  const [primary, , { name }] = await postgres.members();
  const host = await postgres.findHost(name);
  await postgres.powerOff(host);
  const limitLog = (size: string) => [`ALTER SYSTEM SET max_slot_wal_keep_size = ${size}`, 'SELECT pg_reload_conf()'];
  const fillLog = Array(12).fill("SELECT pg_logical_emit_message(false, '', ''), pg_switch_wal()");
  const statements = [...limitLog('1'), ...fillLog, 'CHECKPOINT', ...limitLog('DEFAULT')];
  await until('the log is gone', () => site.exec(taskOf(primary.name), 'psql', ...statements.map((sql) => `-c${sql}`)));
  await postgres.powerOn(host);
  const log = async () => (await site.manager.cli(['service', 'logs', '--tail', '20', taskOf(name)])).stderr;
  await expect.poll(log, { interval: 2_000 }).toContain('has already been removed');
  const replicas = ['service', 'ls', '--filter', 'name=postgres_pg', '--format', '{{.Replicas}}'];
  expect(await site.manager.ok(replicas)).toMatch(/^2\/3/);
  const checkHealth = () => site.exec(taskOf(name), 'sh', '-c', readStack('postgres').services.pg.healthcheck.test);
  await expect(checkHealth()).rejects.toThrow('returned error: 503');
  await site.exec(taskOf(primary.name), 'patronictl', 'reinit', '--force', 'postgres', name);
  await until('it is healthy', checkHealth);
  await postgres.expectWhole();
});

test('an empty host replaces a lost one', async () => {
  const { site } = postgres;
  const [lost] = await site.hostsOf('postgres_archive');
  await destroy(lost);
  const status = async () => (await nodeTable(site.manager)).find(({ hostname }) => hostname === lost.name).status;
  await expect.poll(status, { interval: 2_000 }).toContain('Down');
  await postgres.follow('Replace a host', [...site.reachable, lost, site.hosts.host(4)]);
  await postgres.putFirst(site.manager);
  await postgres.expectWhole();
  const members = await site.exec('postgres_etcd.1', 'etcdctl', 'member', 'list');
  expect(members.match(/\w*started/g)).toEqual(['started', 'started', 'started']);
});

test("with a new etcd, one member's copy wins against the older archive", async () => {
  const copied = await postgres.ledger.progress();
  await postgres.expectWhole();
  await postgres.follow('Start again from one copy');
  postgres.ledger.returnTo(copied);
  postgres.workers.forget();
  await postgres.expectWhole();
});

test("a return to the archive's copy first dumps the later rows, and gives app its present password", async () => {
  const setPassword = (text: string) =>
    postgres.site.exec('postgres_pg.1', 'psql', '-h', 'primary', '-c', `ALTER USER app PASSWORD $$${text}$$`);
  const saved = await postgres.ledger.progress();
  await setPassword('of that day');
  await ok('service', 'run', 'postgres_backup');
  await setPassword(await runAsApp('printenv PGPASSWORD'));
  const later = [...(await postgres.ledger.progress()).values()].at(-1);
  await postgres.follow("Return to the archive's copy");
  expect(postgres.readFile('before.sql').includes(later)).toBe(true);
  postgres.ledger.returnTo(saved);
  postgres.workers.forget();
  await postgres.expectWhole();
  expect((await postgres.read()).rows.flat()).not.toContain(later);
});

test('all hosts are lost, and the database returns as of the backup', async () => {
  const { site, ledger } = postgres;
  const saved = await ledger.progress();
  await postgres.follow('Back it up');
  const lost = site.reachable;
  await destroy(...lost);
  ledger.returnTo(saved);
  postgres.workers.forget();
  await postgres.follow('Bring everything back', [...lost, ...site.hosts.hosts.slice(4)]);
  await postgres.putFirst(site.manager);
  await postgres.expectWhole();
});
