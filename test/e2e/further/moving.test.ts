/**
 * The manual's tasks that move, upgrade and erase data, on real hosts. Each test continues where the
 * one before ends. The page's old `host1` and new `host4` stand for other hosts in each move.
 */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { pushImage } from '../../fixtures/images.ts';
import { postgresImage } from '../../fixtures/postgres.ts';
import { lacks } from '../../support/ability.ts';
import type { Block } from '../../support/markdown.ts';
import { nodeTable, running } from '../cluster.ts';
import { blocksIn, Guide } from '../guide.ts';
import { countOrders, queryShop, ShopSite, shopFile } from '../shop-site.ts';

let site: ShopSite;

const host = (index: number) => site.hosts.host(index);
const addOrder = (on: number, id: number) => queryShop(host(on), `insert into orders values (${id})`);
const listNodes = async (on: number) => (await nodeTable(host(on))).map(({ hostname }) => hostname);
const restic = (words: string) => site.laptop.ok(`set -a; . ./restic.env; restic ${words}`);

/** Follows the blocks from a laptop that talks to host `on`, with `words` replaced in them. */
async function follow(on: number, blocks: readonly Block[], words: Readonly<Record<string, string>> = {}) {
  const replace = (text: string) => text.replace(/\bhost\d|SNAPSHOT/g, (word) => words[word] ?? word);
  const guide = new Guide(site.hosts, { laptop: site.laptop });
  await guide.run(undefined, `export TSCLUSTER_HOST=ssh://admin@host${on}`);
  await guide.follow(
    blocks.map((block) => ({ ...block, text: replace(block.text), hosts: block.hosts?.map(replace) })),
  );
}

/** Lists the snapshots of `shop_data`, oldest first. */
async function listSnapshots(): Promise<readonly { short_id: string }[]> {
  return JSON.parse(await restic('snapshots --json --path /volume-shop_data.tar'));
}

describe.skipIf(lacks('restic') || lacks('pg_ctlcluster'))('the shop', () => {
  beforeAll(async () => {
    site = await ShopSite.up({ prefix: 'mov', network: '10.210.41', count: 4 });
    await site.openShop(host(1));
  });
  afterAll(() => site?.hosts.down());

  test('moves to a new server while the old one runs, with a row that no backup has', async () => {
    await host(4).start();
    const blocks = blocksIn('docs/moving.md', 'While the old servers run');
    await follow(1, blocks.slice(0, 2));
    await addOrder(1, 1001);
    await follow(1, blocks.slice(2));
    await host(1).powerOff();
    expect([await countOrders(host(4)), await listNodes(4)]).toEqual([1001, ['n4']]);
  });

  test('moves by a last backup, also to a host on which a new cluster was created first', async () => {
    await addOrder(4, 1002);
    await host(2).start();
    const names = { host1: 'host4', host4: 'host2' };
    const [save, powerOff, ...restore] = blocksIn('docs/moving.md', 'From a backup');
    await follow(4, [save, powerOff], names);
    await site.found(host(2));
    await follow(2, blocksIn('docs/reference/backups.md', 'If you have already created a new cluster'), names);
    await follow(2, restore, names);
    expect([await countOrders(host(2)), await listNodes(2)]).toEqual([1002, ['n2']]);
    expect(await running(host(2), 'shop_web')).toHaveLength(1);
  });

  test('gives its volume to another cluster', async () => {
    await host(3).start();
    await site.found(host(3));
    const SNAPSHOT = (await listSnapshots()).at(-1).short_id;
    await follow(3, blocksIn('docs/reference/backups.md', 'Take one volume from another cluster'), { SNAPSHOT });
    expect(await countOrders(host(3))).toBe(1002);
    await host(3).powerOff();
  });

  test('comes back with its rows after it was removed', async () => {
    await host(2).ok(['stack', 'rm', '--volumes', 'shop']);
    await follow(2, blocksIn('docs/reference/backups.md', 'Bring back a removed stack'));
    expect(await countOrders(host(2))).toBe(1002);
  });

  test('gets a new repository after restic.env is lost, and can still restore from the old one', async () => {
    await addOrder(2, 1003);
    site.writeResticEnv('second');
    const [renew, goBack] = blocksIn('docs/reference/backups.md', 'If you have lost restic.env');
    await follow(2, [renew]);
    expect(await listSnapshots()).toHaveLength(1);
    await follow(2, [goBack]);
    expect(await countOrders(host(2))).toBe(1002);
    await host(2).ok(['secret', 'rm', 'offsite']);
    await host(2).ok(['backups', 'run']);
    expect(await listSnapshots()).toHaveLength(2);
  });

  // Both images have this machine's PostgreSQL. The second has the folder of version 18.
  test('gets a new major version of PostgreSQL, with its roles and databases, and a way back', async () => {
    const image = postgresImage(undefined, '/var/lib/postgresql/18/docker');
    await pushImage(site.hosts.mirrors[0], 'library/postgres:18-alpine', image);
    for (const text of ['create role clerk', 'create database books owner clerk']) await queryShop(host(2), text);
    const [dump, change, load, start] = blocksIn('docs/databases.md', 'Upgrade PostgreSQL to a new major version');
    const { services, volumes } = parse(change.text);
    const upgraded = { services: { ...shopFile.services, db: { ...shopFile.services.db, ...services.db } }, volumes };
    const deploy = (file: object, left: string) => {
      site.laptop.write({ 'compose.yaml': JSON.stringify(file) });
      return site.deploy(host(2), '--leave-volume', left);
    };
    await follow(2, [dump]);
    site.laptop.write({ 'compose.yaml': JSON.stringify(upgraded) });
    await follow(2, [load]);
    expect(await running(host(2), 'shop_web')).toEqual([]);
    await follow(2, [start]);
    const owner = "select datdba::regrole from pg_database where datname = 'books'";
    expect([await countOrders(host(2)), await queryShop(host(2), owner)]).toEqual([1002, 'clerk']);
    await addOrder(2, 1003);
    await deploy(shopFile, 'shop_data18');
    expect(await countOrders(host(2))).toBe(1002);
    await deploy(upgraded, 'shop_data');
    expect(await countOrders(host(2))).toBe(1003);
  });

  test('erases its old volume from the backups, which stay usable', async () => {
    await host(2).ok(['volume', 'rm', 'shop_data']);
    await follow(2, blocksIn('docs/reference/backups.md', 'Erase a deleted volume from the backups'));
    expect(await listSnapshots()).toEqual([]);
    expect(await restic('prune --dry-run --max-unused 0')).toMatch(/total prune: +0 blobs/);
    expect(await host(2).ok(['backups', 'check'])).toContain('is whole');
    expect(await host(2).ok(['backups', 'run'])).toContain('is complete');
    await host(2).ok(['volume', 'restore', '--force', 'shop_data18']);
    expect(await countOrders(host(2))).toBe(1003);
  });
});
