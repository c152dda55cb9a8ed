/** The dashboard's shell, logs, usage, images, backups and read-only access on a real host. */
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { runCommand } from '../../src/cli/testing/fake-daemon.ts';
import { envText, password } from './backup-site.ts';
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
} from './browser.ts';
import { beCalm, formCluster, postponeBackups } from './cluster.ts';
import { Hosts, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

describe.skipIf(!hasBrowser())('the dashboard', () => {
  const errors: string[] = [];
  let hosts: Hosts;
  let browser: Browser;
  let page: Page;
  let dashboard: Awaited<ReturnType<typeof startDashboard>>;
  const terminal = () => page.locator('.xterm-rows');
  const run = (line: string) => page.keyboard.type(`${line}\n`);
  const connect = async () => {
    await click(page, 'button', 'Connect');
    await page.locator('.xterm textarea:focus').waitFor({ state: 'attached' });
    await sees(terminal(), '#');
  };

  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'tsui', network: '10.99.171', count: 1 });
    const host = hosts.host(1);
    await serveLocalImages(hosts);
    await host.start(['--api-addr', '0.0.0.0:2376']);
    await formCluster(hosts, 1);
    await host.ok(beCalm);
    await host.ok(['service', 'create', '-d', '--name', 'web', '--route', 'web.test:80,tls=off', 'nginx']);
    browser = await launchBrowser();
    page = await newPage(browser, errors);
    dashboard = await startDashboard(host.socket);
    await page.goto(dashboard.link);
    await sees(page, '1 task running');
    await visit(page, 'web.1');
  });
  afterEach(() => expect(errors.splice(0)).toEqual([]));
  afterAll(async () => {
    dashboard?.child.kill();
    await browser?.close();
    await hosts?.down();
  });

  test('a shell has colours under the content policy, and follows the size of the window', async () => {
    await click(page, 'link', 'Shell');
    await connect();
    await run(`ps; printf '\\e[38;2;90;200;140m%s\\e[m\\n' $((6*7))`);
    await sees(terminal().locator('[style*="rgb(90, 200, 140)"]'), '42');
    await screenshot(page, 'shell');
    await page.setViewportSize({ width: 800, height: 720 });
    await until('the terminal is narrower', async () => {
      await run('stty size');
      return /^\d+\s\d\d\s*$/m.test(await terminal().innerText()) || undefined;
    });
  });

  test('more output than the page may be behind arrives, and logs are live beside the shell', async () => {
    await run('seq 80000; echo end$?');
    await sees(terminal(), 'end0');
    await click(page, 'link', 'Logs');
    await hosts.host(1).ok(['exec', 'web.1', 'sh', '-c', `printf '\\e[31m<b>new</b>\\e[m line\\n' >/proc/1/fd/1`]);
    await sees(page.getByRole('log'), /^<b>new<\/b> line$/);
    await click(page, 'link', 'Shell');
    await page.locator('.xterm textarea').focus();
    await run('exit 7');
    await sees(page, 'Exited with code 7.');
  });

  test('the keyboard can leave the terminal and disconnect it', async () => {
    await connect();
    for (const key of ['Control+]', 'Enter']) await page.keyboard.press(key);
    await terminal().waitFor({ state: 'detached' });
  });

  test('the task shows its usage, and its timeline has the shell', async () => {
    await click(page, 'link', 'Summary');
    await region(page, 'Usage')
      .getByRole('img', { name: /Memory: at most [\d.]+[KM]iB/ })
      .waitFor();
    await sees(region(page, 'Timeline'), 'Command exited with code 7');
  });

  test('the arguments of an exec show only after a click', async () => {
    await hosts.host(1).ok(['exec', 'web.1', 'echo', 'hunter2']);
    await sees(region(page, 'Timeline'), 'Ran echo (hidden)');
    await click(region(page, 'Timeline'), 'button', 'Show values');
    await sees(region(page, 'Timeline'), 'Ran echo hunter2');
  });

  test('a node has the figure of its disk, and its images are listed', async () => {
    await page.setViewportSize({ width: 1280, height: 720 });
    await click(page, 'link', 'Nodes');
    await sees(page.locator('[data-heading="Disk"]'), /\d[kMGT]B \/ [\d.]+[MGT]B/);
    await click(page, 'link', 'Images');
    await sees(page.getByRole('row', { name: /nginx latest .*\dMB/ }), 'web');
    await screenshot(page, 'images');
  });

  test('a request to a route is listed with the task that answered it', async () => {
    const host = hosts.host(1);
    const args = ['-sf', '--noproxy', '*', '-H', 'Host: web.test', `http://${host.address}/`];
    await until('the route answers', async () => (await host.run('curl', args)).code === 0 || undefined);
    await click(page, 'link', 'Routes');
    await page.getByRole('row', { name: 'GET web.test/ 200 web.1' }).waitFor();
    await screenshot(page, 'requests');
  });

  test('a backup appears with its settings', async () => {
    const host = hosts.host(1);
    const env = envText({ RESTIC_REPOSITORY: join(hosts.dir, 'offsite'), RESTIC_PASSWORD: password });
    await host.ok(['secret', 'create', 'offsite', '-'], env);
    await host.ok(postponeBackups);
    await host.ok(['update', '--backup-to', 'offsite', '--backup-keep', '3d']);
    const [, id] = /backup (\S+) is complete/.exec(await host.ok(['backups', 'run']));
    await click(page, 'link', 'Backups');
    await sees(page.getByRole('row', { name: id }), 'Complete');
    await sees(region(page, 'Settings'), '3d');
  });

  test('read-only access sees the screens, and is offered no action and no shell', async () => {
    const { socket } = hosts.host(1);
    const world = { env: { TSCLUSTER_HOST: `unix://${socket}` }, cwd: hosts.dir };
    expect(await runCommand(['access', 'create', '--read-only', 'wall'], world)).toMatchObject({ code: 0 });
    const limited = await startDashboard(socket, ['--context', join(hosts.dir, 'wall.tar')]);
    onTestFinished(() => void limited.child.kill());
    const wall = await newPage(browser, errors);
    await wall.goto(limited.link);
    await sees(wall, 'read-only');
    const offers = wall.locator('[aria-haspopup], [role="alert"]').or(wall.getByText(/^(Shell|Check again|Connect)$/));
    for (const [link, text] of [
      ['Overview', 'Fullest disk'],
      ['Nodes', 'Manager, leader'],
      ['Networks', 'overlay'],
      ['Backups', 'cannot open the repository'],
      ['Services', 'nginx'],
      ['web', 'web.1'],
      ['web.1', 'Timeline'],
    ]) {
      await click(wall, 'link', link);
      await sees(wall, text);
      expect(await offers.allInnerTexts(), link).toEqual([]);
    }
    await wall.close();
  });

  test('a service with a terminal has logs, too', async () => {
    await hosts
      .host(1)
      .ok([
        'service',
        'create',
        '-d',
        '-t',
        '--name',
        'tty',
        '--entrypoint',
        'sh',
        'nginx',
        '-c',
        'echo hello; sleep 1h',
      ]);
    await visit(page, 'tty');
    await click(page, 'link', 'Logs');
    await sees(page.getByRole('log'), /tty\.1 hello$/);
  });
});
