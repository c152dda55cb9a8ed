/** An owner has lost every host, founds a new cluster on the old repository, and does as it says. */
import { expect, onTestFinished, test } from 'vitest';
import { lacks } from '../../support/ability.ts';
import { type Host, tscluster } from '../hosts.ts';
import { countOrders, ShopSite } from '../shop-site.ts';

const listCommands = (output: string) => [...output.matchAll(/^ {4}(tscluster .*)$/gm)].map(([, line]) => line);

test.skipIf(lacks('restic') || lacks('pg_ctlcluster'))('the printed advice brings all saved rows back', async () => {
  const site = await ShopSite.up({ prefix: 'rai', network: '10.210.40', count: 2 });
  onTestFinished(() => site.hosts.down());
  const [lost, fresh] = site.hosts.hosts;
  const follow = async (host: Host, line: string) => {
    const script = `cd ${site.laptop.dir}; tscluster() { ${process.execPath} ${tscluster} "$@"; }\n${line}`;
    const { code, stdout, stderr } = await host.run('sh', ['-ec', script]);
    expect(code, `${line}\n${stdout}${stderr}`).toBe(0);
    return stdout;
  };
  await Promise.all([site.openShop(lost), fresh.start()]);
  // A restored cluster waits this long for its old nodes.
  await lost.ok(['update', '--node-grace', '30s']);
  await lost.ok(['backups', 'run']);
  await lost.powerOff();

  expect(await site.found(fresh)).toContain('the repository holds 2 backups of another cluster');
  expect(await site.deploy(fresh)).toMatch(/volume "shop_data" starts empty.* "tscluster backups ls"/);
  const early = await fresh.cli(['restore', '--from', `${site.laptop.dir}/restic.env`]);
  expect(early).toMatchObject({ code: 1, stderr: expect.stringMatching(/already part of a cluster.*moving\.md/) });

  const [leave, restore] = listCommands((await fresh.cli(['backups', 'ls'])).stderr);
  await follow(fresh, leave);
  const remaining = listCommands(await follow(fresh, restore)).filter((line) => !line.startsWith('tscluster join'));
  for (const line of remaining) await follow(fresh, line);
  expect(await countOrders(fresh)).toBe(1000);
  expect(await fresh.ok(['backups', 'run'])).toMatch(/saved shop_data from node n2.*is complete/s);
});
