/** No planned stop takes the test product down. Both hosts are proxies, and the first has the database. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { isAll } from '../support/tier.ts';
import { hasBrowser, launchBrowser, newPage, sees } from './browser.ts';
import { beCalm, formCluster, running } from './cluster.ts';
import { blocksIn } from './guide.ts';
import { Hosts, hangMs, tscluster } from './hosts.ts';
import { lacksPostgres, Product, serveProductImages } from './product.ts';
import { askShop, shopHost, visitDuring } from './visitor.ts';

let hosts: Hosts;
let product: Product;
let proxies: string[];
const routed = ['web', 'api'];
const ok = (line: string) => hosts.host(1).ok(line.split(' '));
const listNodes = async (key: string) => (await running(hosts.host(1), `shop_${key}`)).map(({ node }) => node);

async function deploy(code: number, flags?: readonly string[]): Promise<void> {
  const result = await product.deploy(flags);
  expect(result.code, result.stderr).toBe(code);
}

/** Each visitor sees just these releases, in this order, and loses at most one script at each change. */
async function expectVisitorsToSee(releases: readonly string[], work: () => Promise<unknown>): Promise<void> {
  const visits = await visitDuring(proxies, work, isAll ? 4 : 2);
  expect(visits.failed).toEqual([]);
  for (const seen of visits.releases) expect(seen).toEqual(releases);
  for (const torn of visits.torn) expect(torn.length).toBeLessThan(releases.length);
  expect(await product.findMissing(visits.acknowledged)).toEqual([]);
  for (const proxy of proxies) expect((await askShop(proxy, '/api')).body).toBe(`${releases.at(-1)} hello`);
}

/** Calls the API by its name and by its published port while `work` runs. Returns the different answers. */
async function callApiDuring(work: () => Promise<unknown>): Promise<ReadonlySet<string>> {
  const calls = ['api:3000', `${proxies[1]}:8300`].map((to) => `wget -qO- http://${to}/ 2>&1; echo`).join('; ');
  const script = `until [ -e /tmp/done ]; do ${calls}; sleep 0.3; done`;
  const [{ stdout }] = await Promise.all([
    hosts.host(1).cli(['exec', 'shop_db', 'sh', '-c', script], '', 2 * hangMs),
    work().finally(() => ok('exec shop_db touch /tmp/done')),
  ]);
  return new Set(stdout.trim().split('\n'));
}

describe.skipIf(lacksPostgres).each(isAll ? [1, 3] : [1])('with replicas: %i', (replicas) => {
  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'stp', network: '10.202.188', count: 2 });
    proxies = hosts.hosts.map(({ address }) => address);
    await serveProductImages(hosts);
    await formCluster(hosts, 1);
    await ok(`${beCalm.join(' ')} --rebalance off --route-nodes node.platform.os==linux`);
    product = new Product(hosts);
    const { services } = product.compose;
    services.api.ports = ['8300:3000'];
    services.db.deploy = { placement: { constraints: ['node.hostname==n1'] } };
    for (const key of routed) services[key].deploy.replicas = replicas;
    await product.release('v1');
    await deploy(0);
    await product.awaitOpening(proxies);
    // So the drain meets every task of the site.
    await ok('node update --availability pause n1');
  });
  afterAll(() => hosts?.down());

  if (replicas === 1)
    test.skipIf(!hasBrowser())(
      "the manual's headers restart no task, and Chromium loads the site compressed under them",
      async () => {
        const listTasks = async () => (await running(hosts.host(1), 'shop_web')).map(({ id }) => id);
        const before = await listTasks();
        const [{ text }] = blocksIn('docs/reference/routes.md', 'Security headers and compression');
        const [route] = parse(text)['x-routes'];
        // A policy shows that the browser obeys the route's headers.
        route.headers['Content-Security-Policy'] = "default-src 'self'";
        Object.assign(product.compose.services.web['x-routes'][0], route);
        await deploy(0);
        expect(await listTasks()).toEqual(before);
        const resolver = `--host-resolver-rules=MAP ${shopHost} ${proxies[0]}, MAP * ~NOTFOUND`;
        const browser = await launchBrowser([resolver, '--no-proxy-server', '--ignore-certificate-errors']);
        onTestFinished(() => browser.close());
        const errors: string[] = [];
        const page = await newPage(browser, errors);
        const [script] = await Promise.all([page.waitForResponse(/\.js$/), page.goto(`https://${shopHost}/`)]);
        await sees(page, 'v1 hello');
        expect([script.headers()['content-encoding'], script.headers()['server'], errors]).toEqual([
          'gzip',
          undefined,
          [],
        ]);
        await page.evaluate("document.body.append(Object.assign(document.createElement('script'), { text: '1' }))");
        await expect.poll(() => errors.join()).toContain("default-src 'self'");
      },
    );

  test('a good release costs no request, by route, name or published port', async () => {
    await product.release('v2');
    const answers = await callApiDuring(() => expectVisitorsToSee(['v1', 'v2'], () => deploy(0)));
    expect(answers).toEqual(new Set(['v1 hello', 'v2 hello']));
  });

  test('nor does its rollback', async () => {
    await expectVisitorsToSee(['v2', 'v1'], () => ok('stack rollback --detach=false shop'));
  });

  if (isAll)
    test('nor do two releases that never listen, the second during the first, and their rollback', async () => {
      const faults = { web: 'never listens', api: 'never listens' } as const;
      await expectVisitorsToSee(['v1'], async () => {
        await product.release('v3', faults);
        await deploy(0, ['--detach']);
        for (const key of routed)
          await expect
            .poll(() => ok(`service ps --format {{.Image}},{{.CurrentState}} shop_${key}`), { interval: 1_000 })
            .toMatch(/:v3.*,(Running|Starting)/);
        for (const key of routed) product.compose.services[key]['x-progress-deadline'] = '15s';
        await product.release('v4', faults);
        await deploy(1);
        await ok('stack rollback --detach=false shop');
      });
      for (const key of routed) expect(await ok(`service ls --filter name=shop_${key}`)).toContain('product:v1');
    });

  test('nor does the drain of the host without the database', async () => {
    for (const key of routed) expect(await listNodes(key)).toEqual(Array(replicas).fill('n2'));
    await ok('node update --availability active n1');
    await expectVisitorsToSee(['v1'], () => ok('node update --availability drain --detach=false n2'));
    for (const key of routed) expect(await listNodes(key)).toEqual(Array(replicas).fill('n1'));
  });

  test('the drained host passes the check of a balancer until it shuts down, and serves even then', async () => {
    const host = hosts.host(2);
    const check = async () => (await askShop(host.address, '/.tscluster/up')).status;
    expect(await check()).toBe(200);
    await expectVisitorsToSee(['v1'], async () => {
      const { code, stderr } = await host.run(process.execPath, [tscluster, 'daemon', '--halt', ...host.daemonFlags]);
      expect(code, stderr).toBe(0);
    });
    expect(await check()).toBe(503);
  });
});
