/** A user's way through the dashboard, in Chromium, on the cluster of `tscluster dev`. */
import { once } from 'node:events';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type Client, createClient } from '../../src/client/index.ts';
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
} from '../e2e/browser.ts';
import { beCalm } from '../e2e/cluster.ts';
import { type DevHost, DevHosts } from '../e2e/dev.ts';
import { projectDir } from '../e2e/hosts.ts';
import { drawn, largeDashboard } from '../e2e/large-dashboard.ts';

describe.skipIf(!hasBrowser())('the dashboard', () => {
  const errors: string[] = [];
  const received: string[] = [];
  let cluster: DevHosts;
  let host: DevHost;
  let client: Client;
  let browser: Browser;
  let page: Page;
  let dashboard: Awaited<ReturnType<typeof startDashboard>>;
  const dialog = () => page.getByRole('dialog');
  const spec = async (name: string) => (await client.services.inspect(name)).Spec;
  const confirm = async (verb: string) => {
    await click(dialog(), 'button', verb);
    await dialog().waitFor({ state: 'detached' });
  };

  beforeAll(async () => {
    browser = await launchBrowser();
    page = await newPage(browser, errors);
    page.on('response', async (response) => received.push(await response.text().catch(() => '')));
    page.on('websocket', (socket) => socket.on('framereceived', ({ payload }) => received.push(String(payload))));
    cluster = await DevHosts.up(5);
    host = cluster.hosts[0] as DevHost;
    client = createClient({ socketPath: host.socket });
    await host.ok(beCalm);
    dashboard = await startDashboard(host.socket);
  });
  afterEach(() => expect(errors.splice(0)).toEqual([]));
  afterAll(async () => {
    dashboard?.child.kill();
    client?.close();
    await Promise.all([browser?.close(), cluster?.down()]);
  });

  test('its link works once, a reload stays signed in, and Enter prints a new link', async () => {
    await page.goto(dashboard.link);
    await sees(page, 'ready for its first service');
    expect(page.url()).not.toContain('login');
    await page.reload();
    await sees(page, '3 of 3 managers are reachable: 1 may fail.');
    const other = await newPage(browser);
    await other.goto(dashboard.link);
    await sees(other, 'You need a new link');
    dashboard.child.stdin.write('\n');
    await other.goto(await dashboard.nextLink());
    await sees(other, 'ready for its first service');
    await other.close();
  });

  test('a deployed stack appears with a tile for each task, and a service can be highlighted', async () => {
    await host.ok(['stack', 'deploy', '-d', '-c', join(projectDir, 'test/fixtures/shop.yml'), 'shop']);
    await sees(page, 'All is well: 5 services on 5 nodes.');
    await expect.poll(() => page.getByRole('link', { name: ': Running' }).count(), { timeout: 60_000 }).toBe(30);
    await screenshot(page, 'overview');
    await click(page, 'button', 'Highlight the tasks of shop_api');
    const bright = `[...document.querySelectorAll('.tiles a')].filter((a) => getComputedStyle(a).opacity === '1').length`;
    expect(await page.evaluate(bright)).toBe(8);
  });

  test('the keyboard leads from stacks to a service', async () => {
    await page.keyboard.press('4');
    await sees(page, '30/30');
    await screenshot(page, 'stacks');
    for (const key of ['j', 'Enter']) await page.keyboard.press(key);
    await sees(page, 'postgres:17');
    for (const key of ['j', 'j', 'j', 'k', 'Enter']) await page.keyboard.press(key);
    await sees(page.getByRole('heading'), 'shop_api');
  });

  test('scale says what it will do, and refuses a preview that is out of date', async () => {
    await click(page, 'button', 'Scale');
    await dialog().getByLabel('Replicas').fill('many');
    await sees(dialog(), 'must be a whole number');
    expect(await dialog().getByRole('button', { name: 'Scale' }).isDisabled()).toBe(true);
    await dialog().getByLabel('Replicas').fill('10');
    await sees(dialog(), /Starts 2 new tasks on n\d/);
    await host.ok(['service', 'scale', '-d', 'shop_api=9']);
    await click(dialog(), 'button', 'Scale');
    await sees(dialog(), 'has changed since the preview');
    await sees(dialog(), 'from 9 to 10');
    expect((await spec('shop_api')).Mode.Replicated?.Replicas).toBe(9);
    await confirm('Scale');
    await sees(page, '10/10');
  });

  test('an update of the image shows its rollout, and can be rolled back', async () => {
    await visit(page, 'shop_web');
    await click(page, 'button', 'Update image');
    await dialog().getByLabel('Image').fill('nginx:1.28');
    await sees(dialog(), 'Replaces 10 tasks, 4 at a time, 1h apart.');
    await screenshot(page, 'update');
    await confirm('Update');
    await sees(region(page, 'Rollout'), '4 of 10 up to date');
    await sees(page, '10/10');
    await page.locator('canvas').first().waitFor();
    await screenshot(page, 'service');
    await click(page, 'button', 'Roll back');
    await sees(dialog(), 'Changes the image from nginx:1.28 to nginx:1.27.');
    await confirm('Roll back');
    await sees(region(page, 'Rollout'), '10 of 10 up to date');
    expect((await spec('shop_web')).TaskTemplate.ContainerSpec).toMatchObject({
      Image: 'nginx:1.27',
      Env: ['PASSWORD=hunter2'],
    });
  });

  test('the logs of a service name their tasks and can be filtered', async () => {
    await click(page, 'link', 'Logs');
    await sees(page.getByRole('log'), 'shop_web.10 GET /cart 200');
    await screenshot(page, 'logs');
    await page.getByLabel('Filter lines').fill('cart');
    expect(await page.getByRole('log').innerText()).not.toContain('listening');
  });

  test('a restart warns of downtime, and Escape changes nothing', async () => {
    await visit(page, 'shop_db');
    await click(page, 'button', 'Restart');
    await sees(dialog(), 'shop_db will be unavailable');
    await page.keyboard.press('Escape');
    await page.locator('dialog').waitFor({ state: 'detached' });
    await page.keyboard.press('Enter'); // the button has the focus again
    await confirm('Restart');
    expect((await spec('shop_db')).TaskTemplate.ForceUpdate).toBe(1);
  });

  test('a task has its timeline, and a command that is not there says so', async () => {
    await visit(page, 'shop_api.1');
    await sees(region(page, 'Timeline'), 'Running');
    await sees(region(page, 'Timeline'), 'scheduler');
    await page.locator('canvas').first().waitFor();
    await screenshot(page, 'task');
    await click(page, 'link', 'Shell');
    await page.getByLabel('Command').fill('zsh');
    await click(page, 'button', 'Connect');
    await sees(page, 'executable file not found');
  });

  test('a failure comes with its last output', async () => {
    const script = 'echo "mailer 1.2 starting"; echo "cannot reach smtp.internal:587"; exit 3';
    await host.ok([
      'service',
      'create',
      '-d',
      '--name',
      'mailer',
      '--restart-delay',
      '1h',
      'mailer:1.2',
      'sh',
      '-c',
      script,
    ]);
    await visit(page, 'mailer');
    await sees(region(page, 'Failures'), /exit.*3/);
    await sees(page.getByLabel('Last output'), 'cannot reach smtp.internal:587');
    await sees(region(page, 'Pending'), 'restart delay');
    await screenshot(page, 'failure');
  });

  test('a drain says what cannot move, then what holds it up, and the service explains it', async () => {
    await visit(page, 'n4');
    await click(page, 'button', 'Drain');
    for (const text of ['shop_db.1 will stop and wait for this node', 'its volume "shop_data"', /shop_api: moves \d/])
      await sees(dialog(), text);
    await screenshot(page, 'drain');
    await confirm('Drain');
    await sees(region(page, 'Drain'), 'Its replacement is pending: waiting for node n4');
    await screenshot(page, 'node');
    await visit(page, 'shop_db');
    await sees(region(page, 'Pending'), 'tscluster task move --without-data shop_db.1');
    await screenshot(page, 'pending');
  });

  test('nodes show what is allocated and used, and activity shows who changed what', async () => {
    await page.keyboard.press('2');
    await sees(page.getByRole('table', { name: 'Services' }), 'MiB');
    await screenshot(page, 'services');
    await page.keyboard.press('3');
    for (const text of [/\d% used/, /\d% allocated/]) await sees(page, text);
    expect(await page.getByTitle(/^(128|256|384) MiB of/).count()).toBeGreaterThan(0);
    await screenshot(page, 'nodes');
    await page.keyboard.press('5');
    await sees(page.getByRole('listitem').filter({ hasText: 'Replicas 9 → 10' }), /socket.*@n1/);
    expect(await page.getByText('allocator').count()).toBe(0);
    await screenshot(page, 'activity');
  });

  test('it follows the dark theme, fits a phone, and every control has a name', async () => {
    await page.emulateMedia({ colorScheme: 'dark' });
    expect(await page.evaluate('getComputedStyle(document.body).backgroundColor')).toBe('rgb(17, 18, 21)');
    await click(page, 'link', 'Overview');
    await page.getByRole('link', { name: 'mailer.1: Failed' }).waitFor();
    await screenshot(page, 'dark');
    await page.setViewportSize({ width: 375, height: 720 });
    await screenshot(page, 'phone');
    for (const name of ['Overview', 'Activity', 'Stacks', 'Services', 'shop_api', 'shop_api.1', 'Nodes', 'n4']) {
      await click(page, 'link', name);
      await sees(page.getByRole('heading'), name === 'Overview' ? 'down' : name);
      expect(await page.evaluate('document.documentElement.scrollWidth'), name).toBe(375);
      expect(await page.locator('body').ariaSnapshot()).not.toMatch(/- (button|link|img|textbox|searchbox)(:|$)/m);
    }
  });

  test('a drained node can be activated, and markup in its label stays text', async () => {
    await click(page, 'button', 'Activate');
    await confirm('Activate');
    await sees(page.getByRole('status'), 'Ready');
    await host.ok(['node', 'update', '--label-add', 'a=<img src=x onerror=alert(1)>', 'n4']);
    await sees(page, 'a=<img src=x onerror=alert(1)>');
  });

  test('no environment variable has reached the browser', async () => {
    const all = received.join();
    expect([all.includes('nginx:1.27'), all.includes('hunter2')]).toEqual([true, false]);
  });

  test('it says when its manager is away, recovers, and ends with Ctrl-C', async () => {
    await host.ok(['dev', 'stop', 'n1']);
    await sees(page, 'This page is not up to date.');
    await host.ok(['dev', 'start', 'n1']);
    await page.getByText('This page is not up to date.').waitFor({ state: 'detached' });
    dashboard.child.kill('SIGINT');
    expect(await once(dashboard.child, 'exit')).toEqual([0, null]);
    await sees(page, 'Check that it still runs');
  });

  test('at 300 nodes and 5,000 tasks a change draws one card', async () => {
    const large = await largeDashboard();
    onTestFinished(() => large.dashboard.close());
    const wide = await newPage(browser, errors);
    await wide.coverage.startJSCoverage();
    await wide.goto(large.dashboard.newLink());
    await drawn(wide, '.node-card');
    for (const at of [0, 1, 2]) await large.fail(wide, at);
    // The DOM would not show a card that was drawn again in vain. V8's call counts do.
    const { source = '', functions = [] } =
      (await wide.coverage.stopJSCoverage()).find(({ url }) => url.endsWith('/main.js')) ?? {};
    const at = source.indexOf('node-card');
    const render = functions
      .flatMap(({ ranges }) => ranges[0] ?? [])
      .findLast(({ startOffset, endOffset }) => startOffset < at && at < endOffset);
    expect(render?.count).toBe(300 + 3);
    expect(await wide.locator('.tiles a').count()).toBe(5_000);
    await screenshot(wide, 'large');
  });
});
