/** The product, whose programs try nothing twice, through releases that also restart its database. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { isAll } from '../support/tier.ts';
import { beCalm, formCluster } from './cluster.ts';
import { Hosts } from './hosts.ts';
import { lacksPostgres, Product, serveProductImages } from './product.ts';
import { askShop, visitDuring } from './visitor.ts';

let hosts: Hosts;
let product: Product;
const acknowledged: string[] = [];

const ok = (line: string) => hosts.host(1).ok(line.split(' '));
const askApi = async () => (await askShop(hosts.host(1).address, '/api')).body.trim();
const workerRestart = ['worker stopped v1', 'worker started v1'];

async function deploy(code = 0): Promise<void> {
  const result = await product.deploy();
  expect(result.code, result.stdout + result.stderr).toBe(code);
}

/** Returns what the migration and the worker have recorded meanwhile. No row or task may be lost. */
async function observe(work: () => Promise<unknown>): Promise<readonly string[]> {
  const before = await product.readJournal();
  const visits = await visitDuring([hosts.host(1).address], work);
  expect(visits.acknowledged).not.toEqual([]);
  acknowledged.push(...visits.acknowledged);
  expect(await product.findMissing(acknowledged)).toEqual([]);
  expect(await ok('service ps --format {{.CurrentState}} shop_api shop_worker')).not.toContain('Failed');
  return (await product.readJournal()).slice(before.length);
}

describe.skipIf(lacksPostgres)('a stack with a database and a migration', () => {
  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'ord', network: '10.203.89', count: 2 });
    await serveProductImages(hosts);
    await formCluster(hosts, 1);
    await hosts.host(1).ok(beCalm);
    product = new Product(hosts);
    await product.release('v1');
    await deploy();
    await product.awaitOpening();
  });
  afterAll(() => hosts?.down());

  test('takes a changed .env', async () => {
    product.env.GREETING = 'welcome';
    expect(await observe(deploy)).toEqual(['migrate began v1', 'migrate ended v1', ...workerRestart]);
    expect(await askApi()).toBe('v1 welcome');
  });

  test('keeps its release through two failed migrations', async () => {
    for (const release of ['v2', 'v3']) {
      await product.release(release, { migrate: 'crashes' });
      expect(await observe(() => deploy(1))).toEqual([`migrate began ${release}`]);
    }
  });

  if (isAll)
    test('restarts the code that runs, and none of the failed releases', async () => {
      expect(await observe(() => ok('stack restart shop'))).toEqual(workerRestart);
      expect(await askApi()).toBe('v1 welcome');
    });

  test('returns from both, with the password that its database has got since', async () => {
    const file = join(product.dir, 'db_password.txt');
    writeFileSync(file, 'another-password\n');
    const journal = await observe(async () => {
      await product.query("alter user postgres password 'another-password'");
      await ok(`secret update shop_db_password ${file}`);
      // `web` has served both releases, so the user has to choose.
      const refused = await hosts.host(1).cli(['stack', 'rollback', 'shop']);
      const [, line] = /as a whole with "tscluster (.*)"/.exec(refused.stderr) ?? expect.fail(refused.stderr);
      const { code, stderr } = await hosts.host(1).cli(line.split(' '));
      expect(code, stderr).toBe(0);
    });
    // The old worker could no longer log in to record its end.
    expect(journal).toEqual(['worker started v1']);
    expect(await askApi()).toBe('v1 welcome');
  });

  if (isAll)
    test('takes a further deploy of the release that runs', async () => {
      for (const key of ['migrate', 'web', 'api', 'worker']) product.compose.services[key].image = 'product:v1';
      product.env.GREETING = 'again';
      expect(await observe(deploy)).toEqual(['migrate began v1', 'migrate ended v1', ...workerRestart]);
      expect(await askApi()).toBe('v1 again');
    });

  test('stops and starts in its order, without that migration', async () => {
    expect(await observe(() => ok('stack stop shop').then(() => ok('stack start shop')))).toEqual(workerRestart);
  });

  if (isAll)
    test('restarts in its order', async () => {
      expect(await observe(() => ok('stack restart shop'))).toEqual(workerRestart);
    });

  if (isAll)
    test('migrates before the mended release', async () => {
      await product.release('v4');
      expect(await observe(deploy)).toEqual([
        'migrate began v4',
        'migrate ended v4',
        'worker stopped v1',
        'worker started v4',
      ]);
    });
});
