/** The one app that CI runs: PostgreSQL, Redis and a shared folder, through a drain and a power cut. */
import { expect, test } from 'vitest';
import { withoutDatabase, withoutHost } from './messages.ts';
import { runApps } from './steps.ts';

const apps = runApps({ prefix: 'ape', network: '10.204.5' }, ['orders']);

test('a drain of the host of the database takes every order along', async () => {
  const { site } = apps;
  const [host] = await site.hostsOf('orders_db');
  apps.messages.allow(withoutDatabase);
  await site.manager.ok(['node', 'update', '--availability', 'drain', host.name]);
  const states = () => site.manager.ok(['node', 'ps', '--format', '{{.Name}} {{.CurrentState}}', host.name]);
  await expect.poll(states).not.toContain(' Running');
  await apps.expectWhole();
  expect(await site.hostsOf('orders_db')).not.toContain(host);
  await site.manager.ok(['node', 'update', '--availability', 'active', host.name]);
});

test('after a power cut of all hosts, the app returns by itself with every order', async () => {
  const { hosts } = apps.site.hosts;
  apps.messages.allow(...hosts.map(withoutHost), withoutDatabase);
  await Promise.all(hosts.map((host) => host.powerOff()));
  await Promise.all(hosts.map((host) => host.powerOn()));
  await apps.expectWhole();
});
