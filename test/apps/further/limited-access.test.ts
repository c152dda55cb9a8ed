/** The manual's CI workflow, with its limited access, on the test product and `stacks/postgres`. */
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { stringify } from 'yaml';
import { blocksIn, type Guide } from '../../e2e/guide.ts';
import { Hosts, type Result } from '../../e2e/hosts.ts';
import type { Laptop } from '../../e2e/laptop.ts';
import { Product, serveProductImages } from '../../e2e/product.ts';
import { setUpTutorial } from '../../e2e/tutorial.ts';
import { visitDuring } from '../../e2e/visitor.ts';
import { setUpWorkflow } from '../../e2e/workflow.ts';
import { pushImages } from '../images.ts';
import { folderOf, readStack } from '../stacks.ts';

let hosts: Hosts;
let guide: Guide;
let laptop: Laptop;
let product: Product;
let push: () => Promise<Result>;

async function deployPostgres(): Promise<void> {
  await pushImages(hosts.mirrors[0], 'postgres');
  const stack = readStack('postgres');
  for (const service of Object.values(stack.services)) service['image'] = 'postgres/postgres';
  cpSync(folderOf('postgres'), join(laptop.dir, 'postgres'), { recursive: true });
  laptop.write({
    'postgres/compose.yaml': stringify(stack, { version: '1.1' }),
    'postgres/.env': blocksIn('stacks/postgres/README.md', 'Deploy it')[0].text,
  });
  await laptop.ok('cd postgres && tscluster stack deploy --detach=false postgres');
}

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'apkey', network: '10.204.93', count: 3 });
  ({ guide, laptop } = await setUpTutorial(hosts));
  await hosts.host(1).ok(['update', '--data-path', 'plain']); // the tunnel only costs time here
  await serveProductImages(hosts);
  product = new Product(hosts, { buildsIn: laptop.dir, tls: 'auto' });
  product.usePostgresStack();
  // The workflow is the first to deploy staging.
  const [file, commands] = blocksIn('docs/staging.md', 'Staging beside production');
  await guide.follow([file, { ...commands, text: commands.text.replace(/.*stack deploy.*\n?/, '') }]);
  push = await setUpWorkflow(guide, laptop, product);
  await deployPostgres();
});
afterAll(() => (process.env['KEEP'] === '1' ? undefined : hosts?.down()));

test('the workflow builds nothing without grants, and deploys with those that its refusal names', async () => {
  await product.release('v1');
  const refused = await push();
  expect(refused).toMatchObject({ code: 1, stderr: expect.not.stringContaining('Building') });
  expect(await hosts.host(1).ok(['stack', 'ls', '--format', '{{.Name}}'])).toBe('postgres\n');
  for (const [line] of refused.stderr.matchAll(/tscluster access update .*/g)) await laptop.ok(line);
  const granted = await push();
  expect(granted.code, granted.stderr).toBe(0);
  expect(await laptop.ok('curl -fsS https://shop.example.com/api')).toBe('v1 hello');
});

test('its next release fails no visitor, and the database has every order', async () => {
  await product.release('v2');
  const visits = await visitDuring([hosts.host(1).address], async () => {
    const { code, stderr } = await push();
    expect(code, stderr).toBe(0);
  });
  expect(visits).toMatchObject({ failed: [], releases: [['v1', 'v2']] });
  const orders = await laptop.ok(`tscluster exec postgres_pg.1 psql -h primary -Atc 'select id from orders' app`);
  expect(visits.acknowledged).not.toEqual([]);
  expect(orders.split('\n')).toEqual(expect.arrayContaining(visits.acknowledged));
});

test.each(['exec postgres_pg.1 true', 'service logs postgres_pg', 'secret inspect postgres_admin_password'])(
  'its access finds nothing for "%s"',
  async (line) => {
    const result = await laptop.run(`unset TSCLUSTER_HOST; tscluster --context ./ci.tar ${line}`);
    expect(result).toMatchObject({ code: 1, stderr: expect.stringMatching(/no such|not found/i) });
  },
);
