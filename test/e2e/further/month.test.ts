/** The how-tos of a team's first month, on the test product and one host. Each continues where the one before ends. */
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { commandsOf, sectionOf } from '../../support/markdown.ts';
import { containers, running } from '../cluster.ts';
import { blocksIn, type Guide } from '../guide.ts';
import { Hosts, projectDir } from '../hosts.ts';
import type { Laptop } from '../laptop.ts';
import { Product, serveProductImages } from '../product.ts';
import { lacksPrograms, setUpTutorial } from '../tutorial.ts';
import { visitDuring } from '../visitor.ts';
import { setUpWorkflow } from '../workflow.ts';

let hosts: Hosts;
let guide: Guide;
let laptop: Laptop;
let product: Product;

const follow = (page: string, heading: string) => guide.follow(blocksIn(`docs/${page}.md`, heading));
const read = (name: string) => readFileSync(join(laptop.dir, name), 'utf8').trim();
const getStatus = (url: string) => laptop.ok(`curl -sS -o /dev/null -w '%{http_code}' https://${url}`);
const readApi = (site: string) => laptop.ok(`curl -fsS -u "$(cat staging/login.txt)" https://${site}.example.com/api`);
const query = (stack: string, text: string) => laptop.ok(`tscluster exec ${stack}_db psql -U postgres -Atc '${text}'`);
const countOrders = (stack: string) => query(stack, 'select count(*) from orders');
const listTasks = async (service: string) => (await running(hosts.host(1), service)).map(({ id }) => id).sort();

describe.skipIf(lacksPrograms)('the first month', () => {
  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'mon', network: '10.203.77', count: 1 });
    ({ guide, laptop } = await setUpTutorial(hosts));
    await serveProductImages(hosts);
    product = new Product(hosts, { buildsIn: laptop.dir, tls: 'auto' });
    await product.release('v1');
    await laptop.ok('tscluster stack deploy --build shop');
    await product.awaitOpening();
    await product.query('insert into orders select generate_series(1, 1000)');
    await follow('backup', 'Set up backups');
  });
  afterAll(() => hosts?.down());

  test('a deploy with --prune would remove nothing of the stack', async () => {
    expect(await laptop.ok('tscluster stack diff --prune shop')).toContain('shop_db: unchanged');
  });

  test('a dump brings deleted rows back', async () => {
    const [dump, load] = blocksIn('docs/databases.md', 'Make a dump');
    await guide.follow([dump]);
    await query('shop', 'delete from orders where id::int > 1');
    await guide.follow([load]);
    expect(await countOrders('shop')).toBe('1000\n');
  });

  test('the database accepts only its new password, and the application writes with it', async () => {
    const logIn = (password: string) =>
      laptop.run(`tscluster exec shop_db sh -c 'PGPASSWORD=${password} psql -U postgres -h $(hostname) -c ""'`);
    const [before, proxies] = [read('db_password.txt'), [hosts.host(1).address]];
    expect(await logIn(before)).toMatchObject({ code: 0 });
    const during = await visitDuring(proxies, () => follow('databases', 'Change the password'));
    const after = await visitDuring(proxies, async () => {
      expect((await logIn(before)).stderr).toContain('password authentication failed');
    });
    expect(after.failed).toEqual([]);
    expect(await product.findMissing([...during.acknowledged, ...after.acknowledged])).toEqual([]);
    await product.query('delete from orders where release is not null');
    expect(await countOrders('shop')).toBe('1000\n');
  });

  test('the repository accepts only its new password', async () => {
    const [add, update, remove] = blocksIn('docs/reference/backups.md', 'Change the password');
    const listKeys = () => laptop.run('set -a; . ./old.env; restic key list --json');
    laptop.write({ 'old.env': read('restic.env'), 'new-password.txt': 'three\n' });
    const [{ id }] = JSON.parse((await listKeys()).stdout);
    await guide.follow([add]);
    laptop.write({ 'restic.env': read('restic.env').replace(/PASSWORD=.*/, 'PASSWORD=three') });
    await guide.follow([update, { ...remove, text: remove.text.replace('OLD_ID', id) }]);
    expect((await listKeys()).stderr).toContain('wrong password');
  });

  test('the last check before going live passes', async () => {
    const chat = createServer((_, response) => response.end()).listen(8001, hosts.outside);
    onTestFinished(() => void chat.close());
    await once(chat, 'listening');
    await laptop.ok(`echo http://${hosts.outside}:8001/ | tscluster secret create chat -`);
    await laptop.ok('tscluster update --notify chat');
    await follow('going-live', 'The last check');
    await laptop.ok('tscluster update --notify ""');
  });

  test('a page is added without a restart, and shows while the site is stopped', async () => {
    const listSiteTasks = () => Promise.all(['shop_web', 'shop_api'].map(listTasks));
    const getStatuses = () =>
      Promise.all(['shop.example.com', 'shop.example.com/api', 'www.shop.example.com'].map(getStatus));
    const before = await listSiteTasks();
    laptop.write({ 'page.yaml': blocksIn('docs/maintenance-page.md', 'Add the page')[0].text });
    await laptop.ok('tscluster stack deploy -c compose.yaml -c page.yaml shop');
    expect(await listSiteTasks()).toEqual(before);
    await follow('maintenance-page', 'Close the site');
    expect(await getStatuses()).toEqual(['503', '503', '308']);
    expect(await laptop.ok('curl -sS -d x https://shop.example.com/api/orders/0')).toContain('back soon');
    await follow('maintenance-page', 'Open it again');
    expect(await getStatuses()).toEqual(['200', '200', '308']);
    await laptop.ok('rm page.yaml && tscluster stack deploy shop && tscluster config rm shop_sorry');
  });

  test('staging has its own secrets and data, and a password on each route', async () => {
    await follow('staging', 'Staging beside production');
    await laptop.ok('tscluster exec shop_db pg_dump -U postgres -Fc postgres > ~/shop.dump');
    await laptop.ok(
      'tscluster exec -i staging_db pg_restore -U postgres -d postgres --clean --if-exists -1 < ~/shop.dump',
    );
    await query('staging', 'delete from orders where id::int > 1');
    expect([await countOrders('staging'), await countOrders('shop')]).toEqual(['1\n', '1000\n']);
    expect(await laptop.ok('tscluster exec staging_web cat /run/secrets/api_key')).toBe('a-test-key\n');
    for (const path of ['/', '/api']) expect(await getStatus(`staging.example.com${path}`)).toBe('401');
  });

  test('the workflow ships a good commit, and keeps a bad one from production', async () => {
    const push = await setUpWorkflow(guide, laptop, product);
    const database = await listTasks('shop_db');
    await product.release('v2');
    const visits = await visitDuring([hosts.host(1).address], async () => {
      const good = await push();
      expect(good.code, good.stderr).toBe(0);
    });
    expect(visits).toMatchObject({ failed: [], releases: [['v1', 'v2']] });
    const history = () => laptop.ok('tscluster service history --format {{.Commit}} shop_web');
    const shipped = await history();
    expect(shipped).toContain((await laptop.ok('git rev-parse HEAD')).slice(0, 7));

    await product.release('v3', { api: 'crashes' });
    const bad = await push();
    expect(bad).toMatchObject({ code: 1, stderr: expect.stringContaining('rolled back') });
    expect(bad.stderr).toContain('api of v3 is broken');
    expect([await readApi('staging'), await readApi('shop')]).toEqual(['v2 hello', 'v2 hello']);
    expect([await history(), await listTasks('shop_db')]).toEqual([shipped, database]);
    await product.release('v2');
  });

  test("the workflow's access reads logs and runs commands in its stacks, and gets no token", async () => {
    const limited = 'unset TSCLUSTER_HOST; tscluster --context "$HOME/ci.tar"';
    expect(await laptop.ok(`${limited} exec staging_web cat /run/secrets/api_key`)).toBe('a-test-key\n');
    expect(await laptop.ok(`${limited} service run --user 7 -e A=b shop_worker -- sh -c 'echo $A $(id -u)'`)).toBe(
      'b 7\n',
    );
    expect(await laptop.ok(`${limited} service logs shop_db 2>&1`)).toContain('ready to accept connections');
    expect((await laptop.run(`${limited} join-token manager`)).stderr).toContain('Only full access');
  });

  test("each counterpart of Compose's commands works", async () => {
    const table = sectionOf(readFileSync(join(projectDir, 'docs/from-compose.md'), 'utf8'), 'Commands');
    for (const [, line] of table.matchAll(/\| `(tscluster .*)`/g)) await laptop.ok(`SHA=last ${line}`);
    expect(await laptop.ok('tscluster volume ls --quiet')).toBe('staging_data\n');
  });

  test('uninstalling leaves no container, image or data', async () => {
    const host = hosts.host(1);
    const ctr = `ctr -a ${hosts.containerdSocket} -n ${host.containerdNamespace}`;
    expect(await laptop.ok(`${ctr} images ls -q`)).toContain('postgres');
    for (const { line } of blocksIn('docs/install.md', 'Uninstalling').flatMap(commandsOf)) {
      // These hosts have no package manager. Removing the package stops the daemon.
      if (line.startsWith('apt-get purge')) await host.stop();
      else await guide.run('host1', line.replaceAll('ctr -n tscluster', ctr));
    }
    expect([...(await containers(hosts, host))]).toEqual([]);
    expect(await laptop.ok(`${ctr} content ls -q`)).toBe('');
    expect(existsSync(join(host.dir, 'data'))).toBe(false);
  });
});
