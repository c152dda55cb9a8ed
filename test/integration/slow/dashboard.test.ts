/** A user's way through the dashboard, in Chromium, on the cluster of `tscluster dev`. */
import { once } from 'node:events';
import { join } from 'node:path';
import type { Browser, Page, Route } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type Client, createClient } from '../../../src/client/index.ts';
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
} from '../../e2e/browser.ts';
import { beCalm } from '../../e2e/cluster.ts';
import { type DevHost, DevHosts } from '../../e2e/dev.ts';
import { projectDir } from '../../e2e/hosts.ts';
import { drawn, largeDashboard } from '../../e2e/large-dashboard.ts';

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
  const ok = (line: string, ...rest: string[]) => host.ok([...line.split(' '), ...rest]);
  const row = (name: string | RegExp) => page.getByRole('row', { name });
  const names = () => page.locator('tbody td:first-child').allInnerTexts();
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
    await host.ok(['secret', 'create', 'db_password', '-'], 'hunter2');
    await host.ok(['config', 'create', 'nginx_conf', '-'], 'hunter2');
    await host.ok(['stack', 'deploy', '-d', '-c', join(projectDir, 'test/fixtures/shop.yml'), 'shop']);
    await sees(page, 'All is well: 5 services on 5 nodes.');
    await expect.poll(() => page.getByRole('link', { name: ': Running' }).count(), { timeout: 60_000 }).toBe(30);
    await sees(region(page, 'Usage'), /\d \/ \d+ cores?/);
    await sees(region(page, 'Addresses'), /shop.localhost.*\/api/);
    await sees(region(page, 'Addresses'), 'shop_web');
    await sees(region(page, 'Recent changes'), 'Created');
    await sees(page, 'Doctor checked');
    await screenshot(page, 'overview');
    await click(page, 'button', 'Highlight the tasks of shop_api');
    const bright = `[...document.querySelectorAll('.tiles a')].filter((a) => getComputedStyle(a).opacity === '1').length`;
    expect(await page.evaluate(bright)).toBe(8);
  });

  test('advice has a card, and leaves the headline alone', async () => {
    await ok('service create -d --name files --mount src=uploads,dst=/uploads nginx');
    await sees(region(page, 'Problems'), 'No backups are set up');
    await sees(page.getByRole('heading'), /^All is well: 6 services on 5 nodes\.$/);
    await ok('service rm files');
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
    await sees(dialog(), 'Starts 2 new tasks.');
    await host.ok(['service', 'scale', '-d', 'shop_api=9']);
    await click(dialog(), 'button', 'Scale');
    await sees(dialog(), 'has changed since the preview');
    await sees(dialog(), 'deploy.replicas: 9 -> 10');
    expect((await spec('shop_api')).Mode.Replicated?.Replicas).toBe(9);
    await confirm('Scale');
    await sees(page, '10/10');
  });

  test('Enter right after typing scales, and an unknown tab shows the summary', async () => {
    for (const count of [11, 10]) {
      await click(page, 'button', 'Scale');
      await page.keyboard.type(`${count}\n`);
      await dialog().waitFor({ state: 'detached' });
      await sees(page, `${count}/${count}`);
    }
    await click(page, 'link', 'Definition');
    await page.evaluate(`location.hash += 'x'`);
    await row('shop_api.1').first().waitFor();
  });

  test('an update of the image shows its rollout, and can be rolled back', async () => {
    await visit(page, 'shop_web');
    await click(page, 'button', 'Update image');
    await dialog().getByLabel('Image').fill('');
    await sees(dialog(), 'Enter the name of an image');
    await dialog().getByLabel('Image').fill('nginx:1.28');
    await sees(dialog(), 'Replaces 10 tasks, 4 at a time, 1h apart.');
    await screenshot(page, 'update');
    await confirm('Update');
    await sees(region(page, 'Rollout'), '4 of 10 up to date');
    await sees(page, 'Updating 4/10');
    await sees(page, '10/10');
    await page.locator('canvas').first().waitFor();
    await screenshot(page, 'service');
    await click(page, 'button', 'Roll back');
    for (const text of ['Returns to revision 1.', 'image: nginx:1.28 -> nginx:1.27']) await sees(dialog(), text);
    await confirm('Roll back');
    await sees(region(page, 'Rollout'), '10 of 10 up to date');
    await sees(page.getByRole('status'), 'Rolled back');
    expect((await spec('shop_web')).TaskTemplate.ContainerSpec).toMatchObject({
      Image: 'nginx:1.27',
      Env: ['PASSWORD=hunter2'],
    });
  });

  test("a stack's page shows its history, and offers a rollback while that would do something", async () => {
    const deploy = (image: string) =>
      host.ok(
        ['stack', 'deploy', '--resolve-image', 'never', '-c', '-', 'blog'],
        JSON.stringify({ services: { web: { image, deploy: { update_config: { monitor: '10ms' } } } } }),
      );
    for (const image of ['nginx:1.27', 'nginx:1.28']) await deploy(image);
    await visit(page, 'blog');
    await sees(region(page, 'History'), /2\s*runs\s*worked.*1\s*rollback target\s*worked/s);
    await sees(region(page, 'Roll back to deploy 1'), 'tscluster stack rollback blog');
    await screenshot(page, 'stack');
    await ok('stack rollback -d blog');
    await sees(region(page, 'History'), /2\s*worked.*1\s*runs\s*worked/s);
    expect(await page.getByText('tscluster stack rollback').count()).toBe(0);
    await ok('service update -d --no-resolve-image --image nginx:1.29 blog_web');
    await sees(region(page, 'History'), /-\s*runs\s*changed blog_web\s*\(by hand\)/);
    await ok('stack rm blog');
    await visit(page, 'shop_web');
  });

  test('the logs of a service name their tasks and can be filtered', async () => {
    await click(page, 'link', 'Logs');
    await sees(page.getByRole('log'), 'shop_web.10 GET /cart 200');
    await screenshot(page, 'logs');
    await click(page, 'button', 'Pause');
    await page.getByLabel('Filter lines').fill('cart');
    expect(await page.getByRole('log').innerText()).not.toContain('listening');
    await page.getByLabel('Period').press('3');
    await screenshot(page, 'paused-logs');
    await click(page, 'button', 'Follow');
    await click(page, 'button', 'Search earlier lines');
    expect(await page.getByLabel('Lines that contain').inputValue()).toBe('cart');
    await page.getByLabel('Period').selectOption('Live');
    await page.getByLabel('Filter lines').fill('');
  });

  test('the logs of a chosen period can be searched', async () => {
    await page.getByLabel('Period').selectOption('Last 7 days');
    await sees(page.getByRole('log'), 'listening');
    await page.getByLabel('Lines that contain').fill('CART');
    await click(page, 'button', 'Show');
    await sees(page.getByRole('log'), 'shop_web.10 GET /cart 200');
    expect(await page.getByRole('log').innerText()).not.toContain('listening');
    await page.getByLabel('From').fill('2020-01-01T00:00');
    await page.getByLabel('Until').fill('2020-01-02T00:00');
    await click(page, 'button', 'Show');
    await sees(page.getByRole('log'), 'No line was found.');
    await page.getByLabel('Period').selectOption('Live');
  });

  test('a restart warns of downtime, and Escape changes nothing', async () => {
    await visit(page, 'shop_db');
    await click(page, 'button', 'Restart');
    await sees(dialog(), 'shop_db will be unavailable');
    expect(await dialog().innerText()).not.toContain('forced restarts');
    await page.keyboard.press('Escape');
    await page.locator('dialog').waitFor({ state: 'detached' });
    await page.keyboard.press('Enter'); // the button has the focus again
    await confirm('Restart');
    expect((await spec('shop_db')).TaskTemplate.ForceUpdate).toBe(1);
  });

  test('a service shows its definition, with the names of variables and secrets only', async () => {
    await click(page, 'link', 'Definition');
    const expected = {
      Container: 'postgres:17',
      Mounts: 'shop_data',
      Networks: 'shop_default',
      Secrets: 'db_password',
      Resources: '2048M',
      Placement: 'node.hostname==n4',
      Updates: 'stop-first',
    };
    for (const [group, text] of Object.entries(expected)) await sees(region(page, group), text);
    await screenshot(page, 'definition');
    await visit(page, 'shop_web');
    await click(page, 'link', 'Definition');
    await sees(region(page, 'Routes and ports'), 'shop.localhost:80');
    await sees(region(page, 'Environment'), 'PASSWORD');
  });

  test.each([
    ['Routes', /shop.localhost.*api shop_api .*open :8000 10\/10/],
    ['Volumes', /shop_data n4 .*shop_db.1/],
    ['Networks', /shop_default overlay shop_agent/],
    ['Secrets', /db_password shop_api ?, shop_db/],
    ['Configs', /nginx_conf shop_web/],
  ])('%s has a list', async (name, text) => {
    await click(page, 'link', name);
    await row(text).waitFor();
    await screenshot(page, name.toLowerCase());
  });

  test('a cluster without backups says how to set them up', async () => {
    await click(page, 'link', 'Backups');
    await sees(region(page, 'Set up backups'), 'tscluster update --backup-to offsite');
    await screenshot(page, 'no-backups');
  });

  test('lists sort and filter, and the search leads into them', async () => {
    await click(page, 'link', 'Services');
    await click(page, 'button', 'Tasks');
    await expect.poll(names).toEqual(['shop_db', 'shop_agent', 'shop_queue', 'shop_api', 'shop_web']);
    await click(page, 'button', 'Tasks');
    await page.getByLabel('Filter services').fill('shop_a');
    await expect.poll(names).toEqual(['shop_api', 'shop_agent']);
    await click(page, 'link', 'shop_api');
    await sees(page.getByRole('heading'), 'shop_api');
    await page.goBack();
    await expect.poll(async () => (await names()).sort()).toEqual(['shop_agent', 'shop_api']);
    await click(page, 'button', 'Search');
    await page.getByRole('combobox').fill('postgres');
    await page.getByRole('option', { name: 'shop_db service' }).waitFor();
    await page.getByRole('combobox').fill('shop_d');
    await page.getByRole('option', { name: 'shop_data volume' }).waitFor();
    await page.getByRole('option', { name: 'shop_default network' }).click();
    await expect.poll(names).toEqual(['shop_default']);
    await page.getByLabel('Filter networks').fill('ingress');
    await click(page, 'button', 'Search');
    await page.getByRole('combobox').fill('shop_default');
    await page.getByRole('option', { name: 'shop_default network' }).click();
    await expect.poll(names).toEqual(['shop_default']);
    await page.getByRole('main').press('j');
    expect(await page.locator(':focus').innerText()).toBe('shop_default');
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
    await sees(row('mailer.1'), 'Restarting');
    await screenshot(page, 'failure');
  });

  test('a server that ends with 0 shows its last output', async () => {
    const create = 'service create -d --name git --route git.test:80,tls=off --restart-condition on-failure git:1';
    await host.ok([...create.split(' '), 'echo', 'Access denied']);
    await visit(page, 'git');
    await sees(region(page, 'Failures'), 'Access denied');
    await screenshot(page, 'clean-exit');
    await host.ok(['service', 'rm', 'git']);
  });

  test('a drain says what cannot move, then what holds it up, and the service explains it', async () => {
    await visit(page, 'n4');
    await click(page, 'button', 'Drain');
    for (const text of ['shop_db.1 will stop and wait for this node', 'its volume "shop_data"', /shop_api: moves \d/])
      await sees(dialog(), text);
    await screenshot(page, 'drain');
    await ok('service create --name ledger --update-monitor 1ms --constraint node.hostname==n4 nginx');
    await click(dialog(), 'button', 'Drain');
    for (const text of ['has changed since the preview', 'ledger']) await sees(dialog(), text);
    expect(await page.locator(':focus').innerText()).toBe('Cancel');
    await confirm('Drain');
    await sees(region(page, 'Drain'), 'Its replacement is pending: waiting for node n4');
    await sees(region(page, 'Problems'), 'shop_db.1 is waiting for node n4');
    await screenshot(page, 'node');
    await ok('service rm ledger');
    await visit(page, 'shop_db');
    await sees(region(page, 'Pending'), '(it is drained); the volume cannot move');
    const problems = region(page, 'Problems');
    await sees(problems.locator('strong'), /^shop_db.1 is waiting for node n4[^;]*$/);
    await sees(problems.locator('code').first(), /^tscluster node update --availability active n4$/);
    await screenshot(page, 'pending');
  });

  test('nodes show what is reserved and used, and activity shows who changed what', async () => {
    await page.keyboard.press('2');
    await sees(page.getByRole('table', { name: 'Services' }), 'MiB');
    await sees(row('shop_api'), /shop.localhost.*\/api/);
    await screenshot(page, 'services');
    await page.keyboard.press('3');
    for (const text of [/\d \/ \d+ cores?/, /(128|256|384)MiB reserved/]) await sees(page, text);
    await screenshot(page, 'nodes');
    await page.keyboard.press('5');
    await sees(page.getByRole('listitem').filter({ hasText: 'Replicas 9 → 10' }), /socket.*@n1/);
    expect(await page.getByText('allocator').count()).toBe(0);
    expect(
      await page
        .getByRole('listitem')
        .filter({ hasText: /cluster\s*Updated/ })
        .count(),
    ).toBe(0);
    await screenshot(page, 'activity');
    await page.getByLabel('Filter events').fill('restarted');
    await click(page.getByRole('main'), 'link', 'shop_db');
    await sees(page.getByRole('heading'), 'shop_db');
    await page.goBack();
    expect(await page.getByLabel('Filter events').inputValue()).toBe('restarted');
  });

  test('trouble heads the overview with reason, remedy and link, and heads the list of services', async () => {
    await ok('service create -d --name upgrade --mode replicated-job --restart-condition none busybox sh -c', 'exit 4');
    await click(page, 'link', 'Overview');
    const problems = region(page, 'Problems');
    for (const text of [/mailer.1 has failed.*exit.*3/, 'tscluster service logs mailer', /^Given up$/, 'shop_data'])
      await sees(problems, text);
    await click(problems, 'link', 'upgrade');
    await sees(page.getByRole('status'), 'Failed');
    await click(page, 'button', 'Run now');
    await confirm('Run');
    expect((await spec('upgrade')).TaskTemplate.ForceUpdate).toBe(1);
    await click(page, 'link', 'Services');
    await expect
      .poll(async () => (await names()).slice(0, 2))
      .toEqual(['mailer', expect.stringMatching(/upgrade|shop_db/)]);
  });

  test('it follows the dark theme, fits a phone, and every control has a name', async () => {
    await page.emulateMedia({ colorScheme: 'dark' });
    expect(await page.evaluate('getComputedStyle(document.body).backgroundColor')).toBe('rgb(17, 18, 21)');
    await click(page, 'link', 'Overview');
    await page.getByRole('link', { name: 'mailer.1: Failed' }).waitFor();
    await sees(region(page, 'Usage'), 'cores');
    await sees(region(page, 'Recent changes'), /\d\d:\d\d/);
    await screenshot(page, 'dark');
    await page.setViewportSize({ width: 375, height: 720 });
    await screenshot(page, 'phone');
    await click(page, 'link', 'Volumes');
    await sees(row('shop_data'), 'Move');
    await screenshot(page, 'phone-list');
    await visit(page, 'shop_web');
    await click(page, 'link', 'Revisions');
    await sees(page, 'Return to this');
    await screenshot(page, 'phone-service');
    for (const name of [
      'Overview',
      'Routes',
      'Volumes',
      'Images',
      'Networks',
      'Secrets',
      'Configs',
      'Backups',
      'Activity',
      'Stacks',
      'Services',
      'shop_api',
      'shop_api.1',
      'Nodes',
      'n4',
    ]) {
      await click(page, 'link', name);
      await sees(page.getByRole('heading'), name === 'Overview' ? 'attention' : name);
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

  test('a rebalance names its moves, and makes them', async () => {
    await page.emulateMedia({ colorScheme: 'light' });
    await page.setViewportSize({ width: 1280, height: 720 });
    await ok('service rm upgrade shop_web shop_api');
    // A preview holds only while the cluster stays as it is.
    const running = async () => (await client.tasks.list()).filter(({ Status }) => Status.State === 'running');
    await expect.poll(async () => new Set((await client.tasks.list()).map(({ ServiceID }) => ServiceID)).size).toBe(4);
    await expect.poll(running).toHaveLength(5 + 6 + 1);
    await expect.poll(async () => (await client.tasks.rebalance([], { dryRun: true })).Moves.length).toBe(1);
    await click(page, 'link', 'Nodes');
    await click(page, 'button', 'Rebalance');
    await sees(dialog(), /Moves shop_queue.\d from n\d to n4/);
    await screenshot(page, 'rebalance');
    await confirm('Rebalance');
    await expect.poll(() => client.tasks.rebalancing()).toMatchObject({ Done: 1 });
  });

  test('a volume moves, unless its service may not follow', async () => {
    await click(page, 'link', 'Volumes');
    await click(row('shop_data'), 'button', 'Move');
    await sees(dialog(), 'That depends on your choice.');
    await dialog().getByLabel('To node').selectOption('n1');
    await sees(dialog(), 'constraints not satisfied on node n1');
    await ok('service update -q --constraint-rm node.hostname==n4 --update-monitor 1ms shop_db');
    await dialog().getByLabel('To node').selectOption('n2');
    await sees(dialog(), /from node n4 to n2; shop_db.1 would stop/);
    await screenshot(page, 'move');
    await confirm('Move');
    await row(/shop_data n4 .*old copy/).waitFor();
    await expect.poll(() => page.evaluate('document.activeElement.tagName')).not.toBe('BODY');
  });

  test('the list of volumes follows the command line, and a pruned volume is an event', async () => {
    await expect.poll(async () => (await client.volumes.moves()).at(-1)?.Phase).toBe('done');
    const ofNodes = await ok('events --since 1h --until 0s --filter type=node --filter event=update');
    expect(ofNodes, 'a move is no update of its nodes').not.toMatch(/\(by=socket[^,]*, name=n2\)/);
    await ok('volume create spare');
    await row('spare').waitFor();
    await ok('volume prune -a -f');
    for (const name of ['spare', 'uploads']) await row(name).waitFor({ state: 'detached' });
    const events = await ok('events --since 1h --until 0s --filter type=volume --filter event=remove');
    expect(events.match(/(?<=volume remove )\w+/g).sort()).toEqual(['shop_data', 'spare', 'uploads']);
  });

  test('earlier failures do not head a mended service, and it returns to any revision', async () => {
    await ok('service update -d --image mailer:1.3 --restart-delay 1s --update-monitor 1ms mailer --args', 'sleep 1h');
    await visit(page, 'mailer');
    await sees(page.getByRole('status'), 'Running');
    await sees(region(page, 'Earlier failures'), 'mailer:1.2');
    expect(await region(page, 'Failures').count()).toBe(0);
    await expect.poll(async () => (await client.services.history('mailer'))[0]?.Outcome).toBe('applied');
    await ok('service update -d --env-add GREETING=howdy mailer');
    await ok('service update -d --reserve-cpu 0.1 --autoscale min=1,max=2,cpu=70 mailer');
    await click(page.locator('.tabs'), 'link', 'Activity');
    await sees(page, /^Changed environment/);
    await click(page, 'link', 'Definition');
    await sees(region(page, 'Scale and schedule'), 'min=1,max=2,cpu=70');
    await sees(region(page, 'Environment'), '(hidden)');
    await click(page, 'button', 'Show values');
    await sees(region(page, 'Environment'), 'howdy');
    await click(page, 'link', 'Revisions');
    await row(/environment.GREETING: \(none\) -> howdy/).waitFor();
    await click(page, 'button', 'Hide values');
    await row(/environment.GREETING: \(none\) -> \(hidden\)/).waitFor();
    const second = row(/^2 applied .*image: mailer:1.2 -> mailer:1.3.*socket.*@n1/);
    await second.waitFor();
    await screenshot(page, 'revisions');
    await click(second, 'button', 'Return to this');
    await sees(dialog(), 'environment.GREETING: (hidden) -> (none)');
    await click(dialog(), 'button', 'Show values');
    await sees(dialog(), 'environment.GREETING: howdy -> (none)');
    await confirm('Return');
    await row(/^5 \(current\) rollback/).waitFor();
    expect((await spec('mailer')).TaskTemplate.ContainerSpec.Env ?? []).toEqual([]);
  });

  test.each([['shop_queue'], ['shop']])('%s stops and starts', async (name) => {
    await visit(page, name);
    for (const [verb, status] of [
      ['Stop', /^Stopped$/],
      ['Start', /^Running$/],
    ]) {
      await click(page, 'button', verb);
      await sees(dialog(), `${verb}s 6 tasks of shop_queue.`);
      await confirm(verb);
      await sees(page.getByRole('status'), status);
      expect(await page.getByText('tscluster service start').count()).toBe(0);
    }
  });

  test('a rollback goes behind a restart and a scaling', async () => {
    await ok('service create -d --name notes --update-monitor 1ms notes:1');
    for (const change of ['--image notes:2', '--force', '--replicas 2']) await ok(`service update -q ${change} notes`);
    await visit(page, 'notes');
    await click(page, 'button', 'Roll back');
    await sees(dialog(), 'Returns to revision 1.');
    await confirm('Roll back');
    expect(await spec('notes')).toMatchObject({
      TaskTemplate: { ContainerSpec: { Image: 'notes:1' } },
      Mode: { Replicated: { Replicas: 2 } },
    });
  });

  test('a service behind a failed migration shows the image that runs and the dropped one, and can restart', async () => {
    const deploy = (tag: number, code: number) => {
      const migrate = { image: `wiki:${tag}`, command: ['sh', '-c', `exit ${code}`], restart: 'no' };
      const depends_on = { migrate: { condition: 'service_completed_successfully' } };
      const web = { image: `wiki:${tag}`, depends_on, deploy: { update_config: { monitor: '10ms' } } };
      const flags = ['--resolve-image', 'never', ...(code === 0 ? [] : ['-d'])];
      return host.ok(['stack', 'deploy', ...flags, '-c', '-', 'wiki'], JSON.stringify({ services: { migrate, web } }));
    };
    await deploy(1, 0);
    await deploy(2, 1);
    await visit(page, 'wiki_web');
    await sees(page.getByRole('status'), 'Migration failed');
    expect(await page.locator('.facts').innerText()).toMatch(/\bImage\s+wiki:1\s+Dropped image\s+wiki:2/);
    await click(page, 'button', 'Restart');
    await sees(dialog(), 'Replaces 1 task');
    await screenshot(page, 'dropped');
    await click(dialog(), 'button', 'Cancel');
    await click(page.locator('.facts'), 'link', 'wiki');
    await sees(page.getByRole('heading', { level: 1 }).locator('..'), 'Migration failed');
    await ok('stack rm wiki');
    await visit(page, 'notes');
  });

  test('a preview that the cluster could not give is asked for again', async () => {
    const refuse = (route: Route) => route.fulfill({ status: 503, json: { message: 'the cluster has no leader' } });
    await page.route('**/api/plan?*', refuse, { times: 1 });
    await click(page, 'button', 'Restart');
    await sees(dialog(), 'Replaces 2 tasks');
    await click(dialog(), 'button', 'Cancel');
    await ok('service rm notes');
  });

  test('a scheduled job runs now, and lists its runs', async () => {
    await ok('service create -d --name backup --mode replicated-job --schedule', '0 3 29 2 *', 'restic:0.18');
    await visit(page, 'backup');
    await sees(page, 'no run yet');
    await click(page, 'button', 'Run now');
    await sees(dialog(), 'Starts a run of backup now.');
    await confirm('Run');
    await row(/succeeded by hand/).waitFor();
    await screenshot(page, 'job');
  });

  test('a stop warns of the run that it ends, and a failed run names its limit of attempts', async () => {
    await ok('service update -d backup --args', 'sleep 1h');
    await client.services.startRun('backup');
    await row(/running by hand/).waitFor();
    await click(page, 'button', 'Stop');
    await sees(dialog(), 'The current run of backup ends unfinished.');
    await confirm('Stop');
    await ok(
      'service create -d --name report --restart-delay 1ms --schedule',
      '0 3 29 2 *',
      'busybox',
      'sh',
      '-c',
      'exit 2',
    );
    await client.services.startRun('report');
    await visit(page, 'report');
    await sees(region(page, 'Problems'), '(any, at most 3 attempts)');
  });

  test('an anonymous volume is among the mounts, and the longest name fits a phone', async () => {
    const name = 'w'.repeat(63);
    await ok(`service create -d --name ${name} --mount dst=/cache --route long.localhost:80 nginx`);
    await click(page, 'link', 'Services');
    await sees(row(name), 'long.localhost');
    await screenshot(page, 'long-name');
    expect(await page.locator('.table').evaluate((table) => table.scrollWidth - table.clientWidth)).toBe(0);
    await page.setViewportSize({ width: 375, height: 720 });
    await click(page, 'link', 'Overview');
    for (const part of ['Addresses', 'Recent changes']) await sees(region(page, part), name);
    const box = await region(page, 'Addresses').getByText(name).boundingBox();
    expect(box.x + box.width).toBeLessThan(375);
    for (const link of ['Services', name, 'Definition']) {
      expect(await page.evaluate('document.documentElement.scrollWidth'), `before ${link}`).toBe(375);
      await click(page, 'link', link);
      await sees(page.getByRole('heading'), link === 'Definition' ? 'Mounts' : link);
    }
    await sees(region(page, 'Mounts'), '(anonymous volume)');
    await visit(page, `${name}.1`);
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(375);
  });

  test('the filter of Activity finds an event behind the newest 500', async () => {
    await host.ok(['config', 'create', 'noise', '-'], 'x');
    await ok('config rm noise');
    for (let at = 0; at < 500; at += 50)
      await Promise.all(
        Array.from({ length: 50 }, (_, more) => client.configs.create({ Name: `c${at + more}`, Data: 'eA==' })),
      );
    await click(page.locator('.sidebar'), 'link', 'Activity');
    await sees(page, 'c499');
    expect(await page.getByText('noise').count()).toBe(0);
    await page.getByLabel('Filter events').fill('nois');
    await expect.poll(() => page.locator('.events .badge').allInnerTexts()).toEqual(['Removed', 'Created']);
    await client.configs.create({ Name: 'noise', Data: 'eA==' });
    await expect.poll(() => page.locator('.events .badge').allInnerTexts()).toEqual(['Created', 'Removed', 'Created']);
  });

  test('no value of a variable, secret or config has reached the browser unasked', async () => {
    const all = received.join();
    expect([all.includes('nginx:1.27'), /hunter2|aHVudGVyMg/.test(all)]).toEqual([true, false]);
  });

  test('it says when its manager is away, recovers, and ends with Ctrl-C', async () => {
    await click(page, 'link', 'Volumes');
    await row('shop_data').waitFor();
    const refusal = page.waitForResponse((response) => response.url().includes('/api/list') && !response.ok());
    await host.ok(['dev', 'stop', 'n1']);
    await sees(page, 'This page is not up to date.');
    await refusal;
    await page.setViewportSize({ width: 375, height: 300 });
    await page.evaluate('scrollTo(0, document.body.scrollHeight)');
    expect((await page.getByRole('alert').boundingBox()).y, 'the only alert stays in view').toBeGreaterThanOrEqual(0);
    expect(await row('shop_data').count()).toBe(1);
    await screenshot(page, 'phone-outage');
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
    await wide.close();
  });

  test("doctor's findings follow what is down, a full node looks full, and colours, certificates and ports show", async () => {
    const large = await largeDashboard();
    onTestFinished(() => large.dashboard.close());
    const wide = await newPage(browser, errors);
    await wide.goto(large.dashboard.newLink());
    await sees(wide, 'Doctor checked');
    large.sicken();
    await wide.getByText('Check again').click();
    await expect
      .poll(() => wide.locator('.troubles code').allInnerTexts())
      .toEqual(['n99# systemctl start tscluster', 'n7# ufw allow 4789/udp']);
    await wide.context().grantPermissions(['clipboard-read', 'clipboard-write']);
    await click(wide.locator('.troubles'), 'button', 'Copy');
    await expect.poll(() => wide.evaluate('navigator.clipboard.readText()')).toBe('systemctl start tscluster');
    await sees(wide.locator('[aria-label="n6"]'), 'CPU, Disk full');
    await drawn(wide, '[aria-label="n99"] [title="app1.49: Unknown"]');
    large.replace();
    await drawn(wide, '[aria-label="n99"] [title="app1.49: Replaced"]');
    await screenshot(wide, 'large');
    const colours = `[...document.querySelectorAll('.service-list .tile')].map((tile) => getComputedStyle(tile).backgroundColor)`;
    expect(new Set((await wide.evaluate<string[]>(colours)).slice(0, 18)).size).toBe(18);
    await click(wide.locator('.troubles'), 'link', 'n99');
    await sees(wide.locator('h1'), 'n99');
    await expect.poll(() => wide.locator('.troubles code').allInnerTexts()).toEqual(['n99# systemctl start tscluster']);
    await wide.keyboard.press('3');
    await click(wide, 'button', 'Disk');
    await sees(wide.locator('tbody tr:first-child .busy'), '3.96 / 4 cores full');
    await wide.keyboard.press('6');
    await sees(wide.getByRole('row', { name: 'shop.example.com' }), "Let's Encrypt, until 2099-03-01");
    await expect.poll(() => wide.locator('[data-heading="Status"]').allInnerTexts()).toEqual(['503', '404', '200']);
    const heights = await wide.locator('.site').evaluateAll((sites) => sites.map((site) => site.clientHeight));
    expect(new Set(heights).size, 'no address takes a second line').toBe(1);
    await screenshot(wide, 'routes');
    await wide.getByLabel('Status of requests').selectOption('5xx');
    await expect.poll(() => wide.locator('[data-heading="Status"]').allInnerTexts()).toEqual(['503']);
    await click(wide, 'button', 'Search');
    await wide.getByRole('dialog').getByRole('combobox').fill('8080');
    await sees(wide.getByRole('dialog').getByRole('option'), 'app7');
    await wide.close();
  });

  test('the overview and the pages of a dead host and of its stack show the outage, its age and the restore before any removal', async () => {
    const large = await largeDashboard();
    onTestFinished(() => large.dashboard.close());
    large.loseDatabase();
    const wide = await newPage(browser, errors);
    await wide.goto(large.dashboard.newLink());
    const start = 'n99# systemctl start tscluster';
    const ofService = [start, 'tscluster volume restore shop_data'];
    const ofNode = [start, ...ofService, 'tscluster node rm n99'];
    for (const [hash, title, ways] of [
      ['#/', /need/, ofNode],
      ['#/nodes/n99', /n99/, ofNode],
      ['#/stacks/shop', /shop/, ofService],
    ]) {
      await wide.evaluate(`location.hash = '${hash}'`);
      await expect.poll(() => wide.locator('h1').innerText()).toMatch(title);
      await expect.poll(() => wide.locator('.troubles code:visible').allInnerTexts()).toEqual(ways);
      expect(await wide.locator('.troubles').innerText()).toMatch(/\sbegan 2 h ago.*app1\.1 waits for n99/s);
      if (hash === '#/') await screenshot(wide, 'dead-host');
    }
    await wide.close();
  });

  test('the builds of an image have one row each, which fits a laptop', async () => {
    const large = await largeDashboard();
    onTestFinished(() => large.dashboard.close());
    for (const [build, digit] of [...'abcd'].entries())
      for (const nodeId of ['n1', 'n2', 'n3']) {
        const digest = `sha256:${digit.repeat(64)}`;
        large.images.push({
          name: `registry.example.com/shop/frontend:latest@${digest}`,
          ...{ digest, nodeId, storedAt: Date.now() - (4 - build) * 600_000, usedAt: 0, sizeBytes: 123_456_789 },
          neededBy: ['shop_frontend', 'shop_worker'],
          kept: { origin: 'pushed', holders: ['n1'], managers: 1 },
          ...(digit !== 'd' && { hasLostTag: true }),
        });
      }
    const wide = await newPage(browser, errors);
    await wide.setViewportSize({ width: 1280, height: 720 });
    await wide.goto(large.dashboard.newLink());
    await click(wide, 'link', 'Images');
    await expect.poll(() => wide.locator('[data-heading="Nodes"]').allInnerTexts()).toEqual(['3', '3', '3', '3']);
    expect(await wide.locator('tbody tr').first().innerText()).toMatch(/frontend\s+latest\s+sha256:dddd/);
    await screenshot(wide, 'builds');
    expect(await wide.locator('.table').evaluate((table) => table.scrollWidth - table.clientWidth)).toBe(0);
    await wide.close();
  });

  test('usage that is older than a minute stays in the graph, and is not shown as the present one', async () => {
    const large = await largeDashboard();
    onTestFinished(() => large.dashboard.close());
    // The manager's clock is an hour behind the browser's.
    const at = Date.now() - 3_600_000;
    const sample = { cpus: 0.5, memoryBytes: 2 ** 20, receivedBytesPerS: 0, sentBytesPerS: 0 };
    const wide = await newPage(browser, errors);
    await wide.goto(large.dashboard.newLink());
    await drawn(wide, '.node-card');
    for (const [node, ageMs, text] of [
      ['n1', 13 * 60_000, '–'],
      ['n2', 10_000, '50.00%'],
    ]) {
      Object.assign(large.usage, { at, history: [{ ...sample, at: at - ageMs }] });
      await wide.evaluate(`location.hash = '#/nodes/${node}'`);
      await drawn(wide, '.plot canvas');
      await expect.poll(() => wide.locator('figcaption strong').first().innerText()).toBe(text);
    }
    await wide.close();
  });

  test('a graph has room for its longest labels', async () => {
    const large = await largeDashboard();
    onTestFinished(() => large.dashboard.close());
    large.usage.history = [
      { at: Date.now(), cpus: 100, memoryBytes: 2 ** 29, receivedBytesPerS: 2e8, sentBytesPerS: 0 },
    ];
    const wide = await newPage(browser, errors);
    await wide.addInitScript(`{
      const { fillText } = CanvasRenderingContext2D.prototype;
      window.leftEdges = [];
      CanvasRenderingContext2D.prototype.fillText = function (text, x, y) {
        if (this.textAlign === 'right') leftEdges.push(x - this.measureText(text).width);
        fillText.call(this, text, x, y);
      };
    }`);
    await wide.goto(large.dashboard.newLink());
    await drawn(wide, '.node-card');
    await wide.evaluate(`location.hash = '#/nodes/n1'`);
    await expect.poll(() => wide.evaluate('leftEdges.length')).toBeGreaterThanOrEqual(9);
    expect(await wide.evaluate('Math.min(...leftEdges)')).toBeGreaterThanOrEqual(0);
    await screenshot(wide, 'graphs');
    await wide.close();
  });

  test('backups show by volume and by run, a lost volume offers its restore, and a dead repository says why', async () => {
    const large = await largeDashboard();
    onTestFinished(() => large.dashboard.close());
    const wide = await newPage(browser, errors);
    await wide.goto(large.dashboard.newLink());
    await click(wide.locator('.sidebar'), 'link', 'Backups');
    await wide.getByRole('row', { name: 'shop_data 30 h ago shop_db.1 n99 2.1GB 2' }).waitFor();
    await sees(region(wide, 'Runs').locator('tbody tr:first-child'), '1 not saved');
    await sees(region(wide, 'Settings'), '30 3 * * * (UTC)');
    await screenshot(wide, 'backups');
    await wide.setViewportSize({ width: 375, height: 720 });
    expect(await wide.evaluate('document.documentElement.scrollWidth')).toBe(375);
    await screenshot(wide, 'phone-backups');
    await wide.setViewportSize({ width: 1280, height: 720 });
    await wide.keyboard.press('7');
    await click(wide.getByRole('row', { name: 'node is down' }), 'button', 'Restore…');
    await sees(wide.getByRole('dialog'), 'tscluster volume restore shop_data');
    await screenshot(wide, 'restore');
    await click(wide, 'button', 'Close');
    large.backups.list = () => Promise.reject(new Error('wrong password'));
    await click(wide, 'link', 'Backups');
    await sees(wide.getByRole('alert'), 'The repository could not be read: wrong password');
    large.backups.listWithOthers = async () => ({ Runs: [], Others: { Summary: 'it holds those of another cluster' } });
    await wide.reload();
    await sees(wide.getByRole('alert'), 'It holds those of another cluster');
  });
});
