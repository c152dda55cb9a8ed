/** The dashboard's screens of images, certificates and backups, which `tscluster dev` lacks. */
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { busyboxImage, pushImage } from '../../fixtures/images.ts';
import { startPebble } from '../../support/pebble.ts';
import { envText, password, pushTo } from '../backup-site.ts';
import {
  click,
  hasBrowser,
  launchBrowser,
  newPage,
  region,
  screenshot,
  sees,
  startDashboard,
  visit,
} from '../browser.ts';
import { beCalm, beQuick, formCluster, postponeBackups } from '../cluster.ts';
import { type Host, Hosts, projectDir, tscluster, until } from '../hosts.ts';
import { serveLocalImages } from '../images.ts';

describe.skipIf(!hasBrowser())('the dashboard on real hosts', () => {
  const errors: string[] = [];
  let hosts: Hosts;
  let manager: Host;
  let pebble: Awaited<ReturnType<typeof startPebble>>;
  let browser: Browser;
  let page: Page;
  let dashboard: Awaited<ReturnType<typeof startDashboard>>;
  const ok = (line: string, ...rest: string[]) => manager.ok([...line.split(' '), ...rest]);
  const row = (name: string | RegExp) => page.getByRole('row', { name });
  const open = (name: string) => click(page.locator('.sidebar'), 'link', name);
  const expectToFit = async (name: string) => {
    await screenshot(page, name);
    const overflows = await page
      .locator('.table')
      .evaluateAll((all) => all.map((one) => one.scrollWidth - one.clientWidth));
    expect.soft(Math.max(...overflows), `the tables of ${name} fit a laptop`).toBe(0);
  };

  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'tsus', network: '10.99.172', count: 2 });
    manager = hosts.host(1);
    pebble = await startPebble(hosts.dir, hosts.outside);
    await serveLocalImages(hosts);
    await manager.startEngine('env', [
      ...[`SSL_CERT_FILE=${pebble.caFile}`, `TEST_DNS=${pebble.dns}`, 'NO_PROXY=*', 'no_proxy=*'],
      `NODE_OPTIONS=--import=${join(projectDir, 'test/e2e/own-dns.mjs')}`,
      ...[process.execPath, tscluster, 'daemon', ...manager.daemonFlags],
    ]);
    await formCluster(hosts, 1, 2);
    await manager.ok(['secret', 'create', 'eab', '-'], pebble.externalAccount);
    await manager.ok([...beCalm, '--acme-directory', pebble.directory, '--acme-eab', 'eab']);
    await pebble.point('shop.test', manager.address);
    await pushTo(manager, async (registry) => pushImage(registry, 'own/ledger:1', await busyboxImage()));
    await ok('service create -d --name web --constraint node.hostname==n1 --route shop.test:80 nginx');
    await ok(
      'service create --name ledger --update-monitor 1s --constraint node.hostname==n2 --mount src=books,dst=/books own/ledger:1 sh -c',
      'echo 42 > /books/sum; sleep 1d',
    );
    browser = await launchBrowser();
    page = await newPage(browser, errors);
    dashboard = await startDashboard(manager.socket);
    await page.goto(dashboard.link);
    await sees(page, '2 tasks running');
  });
  afterEach(() => expect(errors.splice(0)).toEqual([]));
  afterAll(async () => {
    dashboard?.child.kill();
    await browser?.close();
    await pebble?.stop();
    await hosts?.down();
  });

  test('a pushed and a pulled image show their origin and what runs them, and the search finds them', async () => {
    await open('Images');
    await row(/^own\/ledger 1 sha256:\w{12} ledger .* pushed 1\/1/).waitFor();
    await row(/^nginx latest sha256:\w{12} web .* pulled/).waitFor();
    await expectToFit('real-images');
    await click(page, 'button', 'Search');
    await page.getByRole('combobox').fill('own/');
    await page.getByRole('option', { name: 'own/ledger image' }).click();
    await expect.poll(() => page.locator('tbody td:first-child').allInnerTexts()).toEqual(['own/ledger']);
  });

  test('a route shows its certificate, or why it has none until its name is corrected', async () => {
    await ok('service update -d --route-add in.test:80,tls=internal --route-add late.test:80 web');
    await open('Routes');
    await sees(row('https://shop.test').locator('.badge.ok'), /^Pebble .*, until 20/);
    await sees(row('https://in.test').locator('.badge.ok'), /, until 20/);
    await sees(page.locator('.notice.warning'), 'late.test has no A or AAAA record');
    await sees(row('https://late.test').locator('.badge.warning'), 'none');
    await expectToFit('real-certificates');
    await pebble.point('late.test', manager.address);
    await sees(row('https://late.test').locator('.badge.ok'), /^Pebble /);
    expect(await page.locator('.notice').allInnerTexts()).toEqual([]);
  });

  test('routes show a rate, users, an error page, redirects and the record of a wildcard', async () => {
    await manager.ok(['secret', 'create', 'staff', '-'], 'ann:hunter2\nbob:swordfish\n');
    await manager.ok(['config', 'create', 'sorry', '-'], '<h1>Back soon</h1>');
    const routes = [
      'admin.test:80,tls=off,auth=staff,rate=1/m,error_page=sorry',
      'host=admin.test,path=/docs,tls=off,redirect=https://docs.example.com/shop/manual?from=admin',
      'host=late.test,redirect=new.test',
      'new.test:80',
      '*.shop.test:80',
    ];
    await ok('service update -d web', ...routes.flatMap((route) => ['--route-add', route]));
    const curl = ['-s', '--noproxy', '*', '-u', 'bob:swordfish', '-H', 'Host: admin.test', '-w', '%{http_code}'];
    const ask = async () => (await manager.run('curl', [...curl, `http://${manager.address}/`])).stdout;
    await until('the rate is exceeded', async () => (await ask()).endsWith('429') || undefined);
    await row(/^http:..admin.test web auth, 1.m :80 /).waitFor();
    await row(/^http:..admin.test.docs web open https:..docs.example.com.shop.manual/).waitFor();
    await sees(page.locator('.notice'), /_acme-challenge.shop.test/);
    await row(/^https:..late.test web .*new.test \(waits\)/).waitFor();
    await row(/^GET admin.test. 200 web.1 .*\(bob\)/).waitFor();
    await row(/^GET admin.test. 429 the proxy/)
      .first()
      .waitFor();
    await page.setViewportSize({ width: 1280, height: 1400 });
    await expectToFit('real-routes');
    await page.setViewportSize({ width: 1280, height: 720 });
    await open('Configs');
    await sees(row('sorry'), 'web');
    await visit(page, 'web');
    await click(page, 'link', 'Definition');
    await sees(region(page, 'Routes and ports'), 'rate=1/m,error_page=sorry');
    await screenshot(page, 'real-definition');
    await ok(
      'service update -d web',
      ...['new.test', 'late.test', '*.shop.test'].flatMap((host) => ['--route-rm', host]),
    );
  });

  test('the screen of backups follows their set-up and a first run', async () => {
    await open('Backups');
    await sees(page, 'This cluster makes no backups');
    const env = envText({ RESTIC_REPOSITORY: join(hosts.dir, 'offsite'), RESTIC_PASSWORD: password });
    await manager.ok(['secret', 'create', 'offsite', '-'], env);
    await manager.ok(postponeBackups);
    await ok('update --backup-to offsite');
    await sees(page, 'This cluster has no backup yet');
    await screenshot(page, 'real-no-backup');
    const [, id] = /backup (\S+) is complete/.exec(await ok('backups run'));
    await sees(row(id).locator('.badge.ok'), 'Complete');
    await row(/^books .* ledger.1 n2 /).waitFor();
    await expectToFit('real-backups');
  });

  test('a run that misses a dead host says so, and the lost volume offers its restore', async () => {
    await manager.ok(beQuick);
    await hosts.host(2).losePower();
    await open('Volumes');
    await click(row(/^books n2 .*node is down/), 'button', 'Restore…');
    await sees(page.getByRole('dialog'), 'tscluster volume restore books');
    await click(page, 'button', 'Close');
    await expectToFit('real-volumes');
    await open('Backups');
    expect((await manager.cli(['backups', 'run'])).code).toBe(1);
    await sees(region(page, 'Problems'), 'books');
    await sees(region(page, 'Runs').locator('.badge.warning'), '1 not saved');
    await expectToFit('real-failed-backup');
    await open('Overview');
    await sees(page.locator('.troubles details'), 'To keep all data');
    await screenshot(page, 'real-dead-host');
    await visit(page, 'n2');
    await click(page, 'button', 'Drain');
    await sees(page.getByRole('dialog'), /^ledger.1 waits for this node.*"books"; to keep all data, start node n2/);
    await screenshot(page, 'real-dead-drain');
  });
});
