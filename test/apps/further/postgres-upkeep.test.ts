/** A database from the folder of 0.4.0 takes today's, and is then kept up by the page's steps. */
import { expect, test } from 'vitest';
import { tscluster } from '../../e2e/hosts.ts';
import { PostgresSite } from '../postgres-site.ts';

const folders = ['old-postgres', 'postgres', 'updated-postgres'] as const;
const postgres = PostgresSite.run({ prefix: 'apu', network: '10.204.19', dataPath: 'plain' }, folders);

function askAll(sql: string): Promise<readonly string[]> {
  return Promise.all([1, 2, 3].map((slot) => postgres.query(`postgres_pg.${slot}`, sql)));
}

test('the new folder keeps every row and the sort order', async () => {
  await postgres.expectRows();
  postgres.beginMeasuring();
  postgres.copyFolder('postgres');
  await postgres.follow('Upgrade from the folder of 0.4.0');
  await postgres.expectWhole();
  postgres.reportPause('the upgrade from 0.4.0');
  expect(await askAll("SELECT 'Zebra' < 'apple'")).toEqual(['t', 't', 't']);
  const psql = (...args: string[]) => postgres.site.exec('postgres_pg.1', 'psql', '-h', 'primary', '-Atc', ...args);
  await psql(/`(CREATE DATABASE .*)`/.exec(postgres.readFile('README.md'))[1]);
  expect(await psql("SELECT 'Zebra' < 'apple'", 'shop')).toBe('f\n');
});

test('max_connections rises in all members', async () => {
  postgres.beginMeasuring();
  await postgres.follow('Change a setting');
  await postgres.expectWhole();
  postgres.reportPause('a restart for max_connections');
  expect(await askAll('SHOW max_connections')).toEqual(['200', '200', '200']);
});

test('each host reboots in turn, with no other wait than that of the page', async () => {
  for (const host of postgres.site.reachable) {
    postgres.beginMeasuring();
    const halted = await host.run(process.execPath, [tscluster, 'daemon', '--halt', ...host.daemonFlags]);
    expect(halted.code, halted.stderr).toBe(0);
    await postgres.powerOff(host);
    await postgres.expectRows();
    postgres.reportPause('a reboot');
    await postgres.powerOn(host);
    await postgres.follow('Reboot the hosts');
  }
  await postgres.expectWhole();
});

test("a minor update asks Debian's archive again, and reaches all members", async () => {
  // The step that takes the updates writes this file last.
  const readBuildTimes = () => askAll("SELECT modification FROM pg_stat_file('/usr/lib/locale/locale-archive')");
  const [before] = await readBuildTimes();
  postgres.beginMeasuring();
  postgres.copyFolder('updated-postgres');
  await postgres.follow('Take a minor update');
  await postgres.expectWhole();
  postgres.reportPause('a minor update');
  expect(await readBuildTimes()).not.toContain(before);
});
