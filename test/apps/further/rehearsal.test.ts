/** A rehearsal on a spare host, with no firewall between it and the cluster whose apps take writes. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { envText, password } from '../../e2e/backup-site.ts';
import { nodeTable, postponeBackups, running } from '../../e2e/cluster.ts';
import { blocksIn, Guide } from '../../e2e/guide.ts';
import { runApps } from '../steps.ts';

const apps = runApps({ prefix: 'apr', network: '10.204.7', spares: 1, hasRegistry: false }, ['orders']);
const sql = (text: string) => apps.site.exec('orders_db', 'psql', '-Atc', text);
const ledgers = () => Object.values(apps.clients.get('orders').ledgers);

function follow(heading: string): Promise<void> {
  const blocks = blocksIn('docs/backup.md', heading);
  const guide = new Guide(apps.site.hosts);
  return guide.follow(blocks.map((block) => ({ ...block, text: block.text.replaceAll('shop_', 'orders_') })));
}

test("the manual's steps fetch a dropped table back, and the real apps lose no row and no request", async () => {
  const { hosts, manager } = apps.site;
  const spare = hosts.host(4);
  const envFile = join(hosts.dir, 'restic.env');
  writeFileSync(envFile, envText({ RESTIC_REPOSITORY: join(hosts.dir, 'offsite'), RESTIC_PASSWORD: password }));
  await manager.ok(['secret', 'create', 'offsite', envFile]);
  await manager.ok(postponeBackups);
  await manager.ok(['update', '--backup-to', 'offsite']);
  await sql('create table invoices as select generate_series(1, 1000) as number');
  await manager.ok(['backups', 'run']);
  await sql('drop table invoices');
  await apps.expectWhole();
  const failures = ledgers().map((ledger) => [...ledger.failures]);
  const taskIds = async () => (await running(manager, 'orders_db')).map(({ id }) => id);
  const tasks = await taskIds();

  await spare.start();
  await follow('Start a rehearsal');
  await follow('Fetch a table back');
  expect(await sql('select count(*), sum(number) from invoices')).toBe('1000|500500\n');
  await spare.ok(['stack', 'start', 'orders']);
  expect(await running(spare, 'orders_web')).toHaveLength(2);
  expect(await nodeTable(spare)).toMatchObject([{ hostname: spare.name }]);
  expect(await nodeTable(manager)).toHaveLength(3);
  await apps.expectWhole();

  // Its volumes are later than the real ones by their generation, and must still not replace them.
  await spare.ok(['leave', '--force']);
  const again = await spare.cli(['restore', '--from', envFile, '--rehearse']);
  expect(again).toMatchObject({ code: 1, stderr: expect.stringContaining('a host without volumes') });
  const token = (await manager.ok(['join-token', 'worker', '-q'])).trim();
  apps.messages.allow(/node n4 has another copy/);
  await spare.ok(['join', '--token', token, `${manager.address}:2377`]);
  const warnings = async () => (await manager.cli(['service', 'ls'])).stderr;
  await expect.poll(warnings).toMatch(/orders_db\.1 uses its volume .* node n4 has another copy/);
  await apps.expectWhole();
  expect(await taskIds()).toEqual(tasks);
  expect(ledgers().map((ledger) => ledger.failures)).toEqual(failures);
});
