/**
 * A new user's first week: docs/first-week.md, and the sections that it links to. The
 * hosts run the bundles of the packages. The pages have the commands and their exit codes.
 */
import { expect, onTestFinished, test } from 'vitest';
import { version } from '../../../src/lib/installation.ts';
import { beCalm, containers, running } from '../cluster.ts';
import { blocksIn } from '../guide.ts';
import { Hosts, hangMs } from '../hosts.ts';
import { underLoad } from '../route-load.ts';
import { lacksPrograms, setUpTutorial } from '../tutorial.ts';

const eventually = <T>(probe: () => Promise<T>) => expect.poll(probe, { timeout: hangMs, interval: 500 });

test.skipIf(lacksPrograms)('the first week works as it is written', async () => {
  const hosts = await Hosts.up({ prefix: 'wek', network: '10.203.8', count: 4 });
  onTestFinished(() => hosts.down());
  const { guide, laptop } = await setUpTutorial(hosts);
  const [manager, managers] = [hosts.host(1), hosts.hosts.slice(0, 3)];
  const day = (heading: string) => guide.follow(blocksIn('docs/first-week.md', heading));
  const page = () => laptop.ok('curl -fsS https://shop.example.com/');
  const sql = (text: string) => manager.ok(['exec', 'shop_db.1', 'psql', '-U', 'postgres', '-Atc', text]);
  const hasRows = (count: number) => eventually(() => sql('select count(distinct id) from orders')).toBe(`${count}\n`);
  const nodesOf = async (service: string) => (await running(manager, service)).map(({ node }) => node).sort();
  const webTasks = async () => (await running(manager, 'shop_web')).map(({ id }) => id);

  await day('From a Dockerfile to HTTPS');
  const lostOn = async (heading: string) => {
    const { sent, lost } = await underLoad([manager.address], 'shop.example.com', () => day(heading), 5, 'GET');
    expect(sent).toBeGreaterThan(0);
    return lost;
  };
  expect(await lostOn('Change a secret')).toEqual([]);
  await eventually(webTasks).toHaveLength(4);
  const goodTasks = await webTasks();
  for (const id of goodTasks)
    expect(await manager.ok(['exec', id, 'cat', '/run/secrets/api_key'])).toBe('second-key\n');

  expect(await lostOn('Deploy a bad release')).toEqual([]);
  await eventually(webTasks).toEqual(goodTasks);
  expect(await page()).toBe('Open\n');

  await day('A database with a nightly backup');
  await guide.follow(blocksIn('docs/backup.md', 'Set up backups'));
  await sql('insert into orders values (0)'); // a move keeps this row, and the backup lacks it

  await day('Add a node');
  await hasRows(1001);
  expect(await nodesOf('shop_db')).toEqual(['n4']);
  expect(await nodesOf('shop_web')).toContain('n4');

  const drain = blocksIn('docs/first-week.md', 'Drain a node for maintenance');
  await guide.follow(drain.slice(0, -1));
  await hasRows(1001);
  expect(await nodesOf('shop_db')).toEqual([expect.stringMatching(/^n[123]$/)]);
  await guide.follow(drain.slice(-1));
  await hasRows(1001);

  await manager.ok(['update', '--node-grace', '20s']);
  await day('Recover from a dead host');
  await manager.ok(beCalm);
  await eventually(page).toBe('Open\n');
  await hasRows(1000);

  const processes = async () =>
    (await Promise.all(managers.map((host) => containers(hosts, host)))).flatMap((one) => [...one]).sort();
  await eventually(processes).toHaveLength(5);
  const before = await processes();
  const [prepare, upgrade] = blocksIn('docs/upgrade.md', 'By hand');
  await guide.follow([prepare]);
  for (const name of ['host2', 'host3', 'host1']) {
    await guide.follow([{ ...upgrade, hosts: [name] }]);
    expect(await page()).toBe('Open\n');
  }
  await eventually(() => manager.ok(['node', 'ls', '--format', '{{.EngineVersion}}'])).toBe(`${version}\n`.repeat(3));
  await hasRows(1000);
  expect(await processes()).toEqual(before);
});
