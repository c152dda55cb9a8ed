/** The three apps lose a host for good, and later all. The second step needs the first. */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { envText, password } from '../../e2e/backup-site.ts';
import { beCalm, beQuick, nodeTable, postponeBackups } from '../../e2e/cluster.ts';
import { type Host, until } from '../../e2e/hosts.ts';
import { urls } from '../clients.ts';
import { change, stackNames } from '../stacks.ts';
import { runApps } from '../steps.ts';

const apps = runApps({ prefix: 'apd', network: '10.204.4', spares: 4, hasRegistry: false }, stackNames);
const ok = (...args: string[]) => apps.site.manager.ok(args);
const envFile = () => join(apps.site.hosts.dir, 'restic.env');
const route = (host: string, port: number) => ({ 'x-routes': [{ host, port, tls: 'internal' }] });

/** The result makes the clients expect what was acknowledged before this run, and what is from then on. */
async function saveUnderWrites(): Promise<() => void> {
  const ledgers = [...apps.clients.values()].flatMap((client) => Object.values(client.ledgers));
  const saved = ledgers.map(({ acknowledged }) => new Map(acknowledged));
  console.log(await ok('backups', 'run'));
  await Promise.all(ledgers.map((ledger) => ledger.progress()));
  return () => ledgers.forEach((ledger, at) => ledger.returnTo(saved[at]));
}

async function destroy(hosts: readonly Host[]): Promise<void> {
  for (const host of hosts) apps.site.unreachable.add(host);
  await Promise.all(hosts.map((host) => host.powerOff()));
  for (const { dir } of hosts) rmSync(join(dir, 'data'), { recursive: true });
}

async function remove(hosts: readonly Host[]): Promise<void> {
  const names = hosts.map(({ name }) => name);
  await until('a leader', () => ok(...beQuick));
  const states = async () => (await nodeTable(apps.site.manager)).filter(({ hostname }) => names.includes(hostname));
  await expect.poll(states).toMatchObject(names.map(() => ({ status: 'Down' })));
  await ok(...beCalm);
  await ok('node', 'demote', ...names);
  for (const name of names) await until(`${name} is removed`, () => ok('node', 'rm', name));
}

async function add(host: Host): Promise<void> {
  const token = (await ok('join-token', 'manager', '-q')).trim();
  await host.start();
  await host.ok(['join', '--token', token, `${apps.site.manager.address}:2377`]);
  apps.site.unreachable.delete(host);
}

async function expectAnswers(): Promise<void> {
  await apps.expectWhole();
  for (const url of [`${urls.orders}/orders`, 'https://blog.internal/posts', 'https://etcd.internal/health'])
    for (const via of apps.site.reachable)
      expect(await until(url, () => apps.site.ask(url, { via }))).toMatch(/"(order-\d+|post-\d+|true)"/);
}

test('a host is destroyed, and its volumes return on the others', async () => {
  const { site } = apps;
  await site.deploy('blog', change('nginx', route('blog.internal', 80)));
  await site.deploy('etcd', change('member', route('etcd.internal', 2379)));
  writeFileSync(envFile(), envText({ RESTIC_REPOSITORY: join(site.hosts.dir, 'offsite'), RESTIC_PASSWORD: password }));
  await ok('secret', 'create', 'offsite', envFile());
  await ok(...postponeBackups);
  await ok('update', '--backup-to', 'offsite');
  await expectAnswers();
  const rewind = await saveUnderWrites();
  expect(await site.manager.cli(['backups', 'ls', '-q'])).toMatchObject({ code: 0, stderr: '' });

  apps.messages.allow(/./);
  const lost = await site.hostsOf('orders_db');
  await destroy(lost);
  await remove(lost);
  await add(site.hosts.host(4));
  rewind();
  // etcd's leader remembers how far the lost member was, and its restored files are behind that.
  await ok('stack', 'stop', 'etcd');
  console.log(await ok('volume', 'restore', '--all'));
  await ok('stack', 'start', 'etcd');
  await expectAnswers();
});

test('all hosts are destroyed, and restic.env alone brings the apps back', async () => {
  const { site } = apps;
  const rewind = await saveUnderWrites();
  const [lost, [first, ...others]] = [site.reachable, site.hosts.hosts.slice(4)];
  apps.messages.allow(/./);
  await destroy(lost);
  rmSync(join(site.hosts.dir, 'stacks'), { recursive: true });
  await first.start();
  console.log(await first.ok(['restore', '--from', envFile()]));
  site.unreachable.delete(first);
  for (const host of others) await add(host);
  await remove(lost);
  rewind();
  console.log(await ok('volume', 'restore', '--all'));
  await expectAnswers();
});
