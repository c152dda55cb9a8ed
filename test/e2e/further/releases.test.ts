/** The README's `deploy:` line takes good and bad releases under steady requests, on a worker. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { isAll } from '../../support/tier.ts';
import { beCalm, formCluster, running } from '../cluster.ts';
import { type Host, Hosts, type Result } from '../hosts.ts';
import { serveLocalImages } from '../images.ts';
import { Laptop } from '../laptop.ts';
import { askRoute, underLoad } from '../route-load.ts';

let hosts: Hosts;
let manager: Host;
let laptop: Laptop;
const site = 'shop.example.com';
const serve = (address: string) => `exec httpd -f -h /www -p ${address}:80`;
const answer = () => askRoute(manager.address, site);

/** The hosts reach no CA, so the route has an internal certificate. */
function deploy({
  port = 80,
  deadline = '10m',
  update = 'order: start-first, failure_action: rollback',
} = {}): Promise<Result> {
  laptop.write({
    'shop/compose.yaml': `services:
  web:
    build: .
    x-routes: ["${site}:${port},tls=internal"]
    deploy: { update_config: { ${update} } }
    x-progress-deadline: ${deadline}
`,
  });
  return laptop.run('cd shop && tscluster stack deploy --build --builder buildah shop');
}

/** Only a script answers a POST. */
function writeRelease(name: string, command: string): void {
  laptop.write({
    'shop/index.cgi': `#!/bin/sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n${name}'\n`,
    'shop/Dockerfile': `FROM docker.io/library/busybox
COPY --chmod=755 index.cgi /www/cgi-bin/
STOPSIGNAL SIGKILL
CMD ${command}
`,
  });
}

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'rls', network: '10.202.139', count: 2 });
  manager = hosts.host(1);
  await serveLocalImages(hosts);
  await formCluster(hosts, 1);
  await manager.ok(beCalm);
  await manager.ok(['node', 'update', '--availability', 'drain', manager.name]);
  laptop = await Laptop.up(hosts);
  writeRelease('first', serve('0.0.0.0'));
  const { code, stderr } = await deploy();
  expect(code, stderr).toBe(0);
});
afterAll(() => hosts?.down());

test.each([
  { name: 'good', command: serve('0.0.0.0'), code: 0, says: `https://${site}` },
  {
    name: 'slow',
    command: `sleep 20; ${serve('0.0.0.0')}`,
    code: 0,
    says: 'waits for a new task whose port 80 is closed',
  },
  { name: 'crashing', command: 'exit 3', code: 1, says: 'non-zero exit (3)' },
  { name: 'loopback', command: serve('127.0.0.1'), deadline: '20s', code: 1, says: 'listens on 127.0.0.1:80' },
])('a $name release costs no request, and exits with $code', async ({ name, command, deadline, code, says }) => {
  await expect.poll(answer).toMatch(/^200 /);
  const before = await answer();
  writeRelease(name, command);
  const work = async () => {
    const { code: ended, stdout, stderr } = await deploy({ deadline });
    expect([ended, stdout + stderr]).toEqual([code, expect.stringContaining(says)]);
    expect(stderr).not.toContain('stack rollback');
    await expect.poll(async () => (await manager.ok(['ps', '-q'])).trim().split('\n')).toHaveLength(1);
  };
  const { sent, lost } = await underLoad([manager.address], site, work, 4);
  expect([sent > 0, lost]).toEqual([true, []]);
  expect(await answer()).toBe(code === 0 ? `200 ${name}` : before);
});

if (isAll)
  test('a wrong port fails the deploy, is an outage without a visitor, and the printed command mends it', async () => {
    writeRelease('last', serve('0.0.0.0'));
    expect(await deploy()).toMatchObject({ code: 0 });
    const refused = await deploy({ port: 81 });
    expect([refused.code, refused.stderr]).toEqual([1, expect.stringContaining(`route ${site} would stop working`)]);
    expect(await answer()).toBe('200 last');
    writeRelease('next', serve('0.0.0.0'));
    const { code, stderr } = await deploy({ port: 81, deadline: '20s', update: 'order: stop-first' });
    expect([code, stderr]).toEqual([1, expect.stringContaining('port 81 is closed')]);
    await expect
      .poll(async () => (await manager.cli(['doctor'])).stdout, { interval: 3_000 })
      .toContain('port 81 is closed');
    await laptop.ok(/"(tscluster stack rollback .*)"/.exec(stderr)[1]);
    await expect.poll(answer).toBe('200 last');
  });

if (isAll)
  test('a rollback to another bad release says that the site is still down, and how to go further back', async () => {
    const update = (flags: string) => laptop.run(`tscluster service update ${flags} shop_web`);
    const pausing = '--update-order stop-first --update-failure-action pause --update-progress-deadline 15s';
    const [good] = (await manager.ok(['service', 'history', '--format', '{{.Revision}}', 'shop_web'])).split(/\s/);
    const first = await update(`${pausing} --args 'httpd -f -p 127.0.0.1:80'`);
    const [{ id }] = await running(manager, 'shop_web');
    expect([first.code, first.stderr]).toEqual([1, expect.stringContaining(`Task ${id.slice(0, 12)}`)]);
    expect(await update('--env-add TRY=2')).toMatchObject({ code: 1 });
    const said = await laptop.ok(`tscluster service rollback --to ${Number(good) + 1} shop_web`);
    expect(said).toContain(`https://${site} does not work yet`);
    const further = /"(tscluster service rollback --to .*)"/.exec(said)[1].replace('REVISION', good);
    expect(await laptop.ok(further)).not.toContain('does not work');
    await expect.poll(answer).toMatch(/^200 /);
  });
