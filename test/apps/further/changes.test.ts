/** What an operator does to the three apps on purpose. */
import { expect, onTestFinished, test } from 'vitest';
import { capture, switchOf } from '../../e2e/capture.ts';
import { running, taskTable } from '../../e2e/cluster.ts';
import type { Host } from '../../e2e/hosts.ts';
import { urls } from '../clients.ts';
import { withoutDatabase } from '../messages.ts';
import { change, release, rename, stackNames } from '../stacks.ts';
import { runApps } from '../steps.ts';

const apps = runApps({ prefix: 'apa', network: '10.204.1' }, stackNames);
const withDatabase = ['orders', 'blog'] as const;

async function servedRelease(): Promise<string> {
  return JSON.parse(await apps.site.ask(urls.orders)).release;
}

async function taskIds(service: string): Promise<readonly string[]> {
  return (await running(apps.site.manager, service)).map(({ id }) => id).toSorted();
}

async function setAvailability(host: Host, availability: string): Promise<void> {
  await apps.site.manager.ok(['node', 'update', '--availability', availability, host.name]);
}

async function drain(host: Host): Promise<void> {
  onTestFinished(() => setAvailability(host, 'active'));
  apps.messages.allow(new RegExp(`etcd_member.\\d is waiting for node ${host.name}`));
  await setAvailability(host, 'drain');
}

async function emptied(host: Host): Promise<void> {
  const { site } = apps;
  const states = () => site.manager.ok(['node', 'ps', '--format', '{{.Name}} {{.CurrentState}}', host.name]);
  await expect.poll(states).not.toContain(' Running');
  // The member of etcd fits no other node, and waits for this one.
  await site.settled(withDatabase);
}

test('the first deploy gives the users of a volume one folder', () => apps.expectWhole());

test('the switch sees no text of the apps, and does on a plain data path', async () => {
  const { site } = apps;
  const probes = { 'by-route': `${urls.orders}/?`, 'by-port': `${urls.etcd}/version?` };
  // The members of etcd pass a key on over their overlay network.
  const markers = [...Object.keys(probes), 'by-overlay'];
  const overhear = () =>
    capture(switchOf(site.hosts), markers, async () => {
      // Three times through each host, so that one request crosses to another.
      for (const [marker, url] of Object.entries(probes))
        for (const via of site.reachable.flatMap((host) => [host, host, host])) await site.ask(url + marker, { via });
      await site.ask(`${urls.etcd}/v3/kv/put`, { method: 'POST', body: JSON.stringify({ key: btoa('by-overlay') }) });
      await Promise.all(ledgers.map((ledger) => ledger.progress()));
    });
  const ledgers = [...apps.clients.values()].flatMap((client) => Object.values(client.ledgers));
  const failures = () => ledgers.flatMap((ledger) => ledger.failures);
  await site.settled();
  const before = failures();
  expect(await overhear()).toEqual({ kinds: ['tcp/2377', 'udp/2377'], markers: [] });
  await site.manager.ok(['update', '--data-path', 'plain']);
  expect((await overhear()).markers).toEqual(markers);
  await site.manager.ok(['update', '--data-path', 'encrypted']);
  expect(failures()).toEqual(before);
  await apps.expectWhole();
});

test('a release and its rollback keep all data, and fail no order', async () => {
  const { site } = apps;
  const failures = apps.clients.get('orders')?.ledgers['orders']?.failures;
  const before = failures?.length;
  await Promise.all(stackNames.map((stack) => site.deploy(stack, release('2'))));
  expect(await servedRelease()).toBe('2');
  await apps.expectWhole();

  await Promise.all(stackNames.map((stack) => site.rollBack(stack)));
  expect(await servedRelease()).toBe('1');
  await apps.expectWhole();
  expect(failures?.slice(before)).toEqual([]);
});

test('a migration that fails leaves the old release serving', async () => {
  const { site } = apps;
  const before = await taskIds('orders_web');
  apps.messages.allow(/orders_migrate/);
  const { code } = await site.tryDeploy('orders', (file) => {
    release('3')(file);
    change('migrate', { command: 'python3 absent.py' })(file);
  });
  expect(code).toBe(1);
  await apps.expectWhole();
  expect(await taskIds('orders_web')).toEqual(before);
  await site.deploy('orders');
  await apps.expectWhole();
});

test('a drain takes the data along', async () => {
  const { site } = apps;
  const [host] = await site.hostsOf('blog_php');
  await drain(host);
  await emptied(host);
  await setAvailability(host, 'active');
  await apps.expectWhole();
});

test('a drain moves the volume of a stopped database, so that its host can go', async () => {
  const { site } = apps;
  const db = site.serviceOf('orders', 'db');
  const [host] = await site.hostsOf(db);
  apps.messages.allow(withoutDatabase);
  await site.manager.ok(['service', 'stop', db]);
  try {
    await drain(host);
    const oldCopy = new RegExp(`orders\\.data\\.\\w+ +${host.name} .*old copy`);
    await expect.poll(() => site.manager.ok(['volume', 'ls'])).toMatch(oldCopy);
  } finally {
    await site.manager.ok(['service', 'start', db]);
  }
  expect(await site.hostsOf(db)).not.toContain(host);
  await emptied(host);
  await setAvailability(host, 'active');
  await apps.expectWhole();
});

test('start-first never runs two servers on the folder of a database', async () => {
  const { site } = apps;
  apps.messages.allow(withoutDatabase);
  const edit = change('db', { environment: { TZ: 'UTC' }, deploy: { update_config: { order: 'start-first' } } });
  await Promise.all(
    withDatabase.map(async (stack) => {
      const before = await taskIds(`${stack}_db`);
      expect.soft(await site.deploy(stack, edit)).toMatch(/stops? first|stop-first/);
      expect(await taskIds(`${stack}_db`)).not.toEqual(before);
    }),
  );
  await apps.expectWhole();
});

test('a renamed database is refused beside its old self, and takes over its data with --prune', async () => {
  const { site } = apps;
  apps.messages.allow(withoutDatabase);
  const edit = rename('db', 'database');
  await Promise.all(
    withDatabase.map(async (stack) => {
      const refused = await site.tryDeploy(stack, edit);
      expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining(`service rm ${stack}_db`) });
      expect(await site.manager.ok(['service', 'ls'])).not.toContain(`${stack}_database`);
      await site.deploy(stack, edit, '--prune');
      // A server that had met the other one's lock would have failed once.
      expect(await taskTable(site.manager, `${stack}_database`)).toHaveLength(1);
    }),
  );
  await apps.expectWhole();
});

test('renamed members and sharers find their volumes', async () => {
  const refused = await apps.site.tryDeploy('orders', rename('files', 'storage'), '--prune');
  expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining('service stop orders_files') });
  await apps.site.manager.ok(['service', 'stop', 'orders_files']);
  await Promise.all([
    apps.site.deploy('etcd', rename('member', 'server'), '--prune'),
    apps.site.deploy('orders', rename('files', 'storage'), '--prune'),
    apps.site.deploy('blog', rename('nginx', 'front'), '--prune'),
  ]);
  await apps.expectWhole();
});
