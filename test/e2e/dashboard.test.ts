/** The dashboard's shell, logs, usage, images, backups, a registry and accesses on a real host. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { runCommand } from '../../src/cli/testing/fake-daemon.ts';
import { FakeRegistry } from '../contract/fake-registry.ts';
import { buildImage, busyboxFiles } from '../fixtures/images.ts';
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
  const registry = new FakeRegistry({ credentials: 'ann:hunter2' });
  const runClient = async (line: string) => {
    const env = { TSCLUSTER_HOST: `unix://${hosts.host(1).socket}`, DOCKER_CONFIG: hosts.dir };
    expect(await runCommand(line.split(' '), { env, cwd: hosts.dir })).toMatchObject({ code: 0 });
  };
  /** Opens a dashboard with the certificate of a new access. */
  const openAs = async (name: string, flags = '') => {
    await runClient(`access create ${flags}${name}`);
    const { child, link } = await startDashboard(hosts.host(1).socket, ['--context', join(hosts.dir, `${name}.tar`)]);
    const opened = await newPage(browser, errors);
    onTestFinished(() => opened.close().finally(() => void child.kill()));
    await opened.goto(link);
    await sees(opened, 'Live');
    return opened;
  };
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
    await registry.start(hosts.outside);
    await host.start(['--api-addr', '0.0.0.0:2376', '--insecure-registry', registry.address]);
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
    if (registry.address !== '') await registry.stop();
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

  test('"Update image" pins a private image with the stored login, and names its author', async () => {
    const host = hosts.host(1);
    const publish = (tag: string) =>
      registry.add(
        'app',
        tag,
        buildImage({ files: busyboxFiles(), config: { Env: [`RELEASE=${tag}`], Cmd: ['/bin/sleep', '1d'] } }),
      );
    const [, digest] = ['1', '2'].map(publish);
    const auths = { [registry.address]: { auth: btoa('ann:hunter2') } };
    await writeFile(join(hosts.dir, 'config.json'), JSON.stringify({ auths }));
    const flags = '--with-registry-auth --env TOKEN=hunter2 --stop-signal KILL --update-monitor 1ms';
    await runClient(`service create -q --name app ${flags} ${registry.address}/app:1`);
    const ann = await openAs('ann');
    const dialog = ann.getByRole('dialog');
    await visit(ann, 'app');
    await click(ann, 'button', 'Update image');
    await dialog.getByLabel('Image').fill(`${registry.address}/app:3`);
    await sees(dialog.locator('.warning'), /^Cannot look up .*app:3/);
    await screenshot(ann, 'unknown-image');
    await dialog.getByLabel('Image').fill(`${registry.address}/app:2`);
    await sees(dialog, `app:2@${digest.slice(0, 19)}`);
    await screenshot(ann, 'pinned-image');
    await click(dialog, 'button', 'Update');
    await until('the new release runs', async () => {
      return (await host.cli(['exec', 'app.1', '/bin/sh', '-c', 'test $RELEASE = 2'])).code === 0 || undefined;
    });
    await click(ann, 'link', 'Revisions');
    await sees(ann.getByRole('row', { name: '2 (current)' }), 'access:ann');
    await screenshot(ann, 'author');
    await click(ann.locator('.sidebar'), 'link', 'Activity');
    await ann.getByLabel('Filter events').fill('access:ann');
    await sees(ann.getByRole('listitem'), /^Image .*app:1.* → .*app:2/);
  });

  test('read-only access sees the screens, and is offered no action and no shell', async () => {
    const wall = await openAs('wall', '--read-only ');
    await sees(wall, 'read-only');
    const offers = wall.locator('[aria-haspopup], [role="alert"]').or(wall.getByText(/^(Shell|Check again|Connect)$/));
    for (const [link, text] of [
      ['Overview', 'Fullest disk'],
      ['Nodes', 'Manager, leader'],
      ['Networks', 'overlay'],
      ['Routes', 'web.test'],
      ['Volumes', 'No volumes'],
      ['Images', 'nginx'],
      ['Secrets', 'offsite'],
      ['Activity', 'Ran a command'],
      ['Backups', 'cannot open the repository'],
      ['Services', 'nginx'],
      ['web', 'web.1'],
      ['web.1', 'Timeline'],
    ]) {
      await click(wall, 'link', link);
      await sees(wall, text);
      expect(await offers.allInnerTexts(), link).toEqual([]);
    }
    await visit(wall, 'app');
    await click(wall, 'link', 'Definition');
    await click(wall, 'button', 'Show values');
    await sees(region(wall, 'Container'), 'app:2');
    await click(wall, 'link', 'Revisions');
    await sees(wall.getByRole('row', { name: '2 (current)' }), 'access:ann');
    await screenshot(wall, 'read-only');
    expect(await offers.allInnerTexts()).toEqual([]);
    await click(wall, 'link', 'Definition');
    await sees(region(wall, 'Environment'), '(hidden)');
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
