/** A migration that fails on a lock in PostgreSQL is rolled back, beside a nightly job and a stopped worker. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { beCalm, formCluster } from '../cluster.ts';
import { type Host, Hosts, type Result, until } from '../hosts.ts';
import { lacksPostgres, serveProductImages } from '../product.ts';

const password = 'a-long-password';

let hosts: Hosts;
let host: Host;

const ok = (line: string) => host.ok(line.split(' '));
const readRelease = (service: string) => host.ok(['exec', service, 'sh', '-c', 'printf $RELEASE']);
const query = async (sql: string) => (await host.ok(['exec', 'shop_db', 'psql', '-U', 'postgres', '-Atc', sql])).trim();
const readSchema = () =>
  query(
    "select string_agg(attname, ' ' order by attnum) from pg_attribute where attrelid = 'orders'::regclass and attnum > 0",
  );

function describeStack(release: number): string {
  const quick = {
    stop_grace_period: '0s',
    'x-drain-delay': '0s',
    deploy: { update_config: { monitor: '100ms' }, rollback_config: { monitor: '100ms' } },
  };
  const code = { ...quick, image: 'product-base', environment: { RELEASE: release } };
  const depends_on = { migrate: { condition: 'service_completed_successfully' } };
  const runSql = (sql: string) => ['psql', '-h', 'db', '-U', 'postgres', '-c', sql];
  const services = {
    db: {
      ...quick,
      image: 'postgres:17-alpine',
      environment: { POSTGRES_PASSWORD_FILE: '/run/secrets/password' },
      secrets: ['password'],
      healthcheck: { test: "psql -U postgres -h 127.0.0.1 -c ''", start_period: '5m', start_interval: '1s' },
      volumes: ['data:/var/lib/postgresql/data'],
    },
    // Without a restart policy of its own, a migration that fails is tried again.
    migrate: {
      image: 'product-base',
      deploy: { update_config: { monitor: '1m' } },
      environment: { PGPASSWORD: password, PGOPTIONS: '-c lock_timeout=500' },
      command: runSql(`create table if not exists orders (); create table if not exists reports (release int);
        alter table orders add column if not exists v${release} int`),
      depends_on: { db: { condition: 'service_healthy' } },
    },
    web: { ...code, command: 'sleep 1d', depends_on },
    worker: { ...code, command: 'sleep 1d', depends_on },
    report: {
      image: 'product-base',
      environment: { PGPASSWORD: password },
      command: runSql(`insert into reports values (${release})`),
      'x-schedule': `0 ${(new Date().getUTCHours() + 12) % 24} * * *`,
      deploy: { mode: 'replicated-job' },
      depends_on,
    },
  };
  return JSON.stringify({ services, volumes: { data: {} }, secrets: { password: { external: true } } });
}

async function deploy(release: number, exitCode = 0): Promise<Result> {
  const result = await host.cli('stack deploy --wait -c - shop'.split(' '), describeStack(release));
  expect(result.code, result.stdout + result.stderr).toBe(exitCode);
  return result;
}

/** Opens a transaction that has read the table, as a long report does. Returns what ends it. */
async function lockTable(): Promise<() => Promise<unknown>> {
  const holder = "from pg_locks where relation = 'orders'::regclass and mode = 'AccessShareLock' and granted";
  const session = query('begin; select from orders; select pg_sleep(3600)').catch(() => {});
  await until('the table is locked', async () => (await query(`select count(*) ${holder}`)) === '1' || undefined);
  return () => query(`select pg_terminate_backend(pid) ${holder}`).then(() => session);
}

describe.skipIf(lacksPostgres)('a stack whose migration has a running, a scheduled and a stopped dependant', () => {
  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'lck', network: '10.210.1', count: 1 });
    host = hosts.host(1);
    await serveProductImages(hosts);
    await formCluster(hosts, 1);
    await host.ok(beCalm);
    await host.ok(['secret', 'create', 'password', '-'], password);
    await deploy(1);
    await ok('service stop shop_worker');
    await deploy(2);
  });
  afterAll(() => hosts?.down());

  test('keeps the second schema after the rollback of the third, and runs the second release', async () => {
    const unlock = await lockTable();
    expect((await deploy(3, 1)).stderr).toContain('canceling statement due to lock timeout');
    const { code, stderr } = await host.cli(['stack', 'rollback', 'shop']);
    expect(code, stderr).toBe(0);
    expect(await ok('service ls')).toMatch(/shop_migrate .* cancelled/);
    await until(
      'no attempt runs',
      async () => /shop_migrate +replicated +0\//.test(await ok('service ls')) || undefined,
    );
    await unlock();

    // Both would wait for a migration that is still tried, and so would let it change the schema.
    await ok('service run shop_report');
    await ok('service start shop_worker');
    expect(await query('select release from reports')).toBe('2');
    expect([await readRelease('shop_web'), await readRelease('shop_worker')]).toEqual(['2', '2']);
    expect(await readSchema()).toBe('v1 v2');
  });
});
