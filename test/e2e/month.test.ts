/** The how-tos of a team's first month, on one host. Each continues with the shop of the one before. */
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { commandsOf, sectionOf } from '../support/markdown.ts';
import { containers, running } from './cluster.ts';
import { blocksIn, type Guide } from './guide.ts';
import { Hosts, projectDir, type Result } from './hosts.ts';
import type { Laptop } from './laptop.ts';
import { lacksPrograms, setUpTutorial } from './tutorial.ts';

let hosts: Hosts;
let guide: Guide;
let laptop: Laptop;

const follow = (page: string, heading: string) => guide.follow(blocksIn(`docs/${page}.md`, heading));
const read = (name: string) => readFileSync(join(laptop.dir, name), 'utf8').trim();
const visit = (site: string) => laptop.ok(`curl -fsS https://${site}.example.com/`);
const query = (stack: string, text: string) => laptop.ok(`tscluster exec ${stack}_db psql -U postgres -Atc '${text}'`);
const countOrders = (stack: string) => query(stack, 'select count(*) from orders');
const listTasks = async (service: string) => (await running(hosts.host(1), service)).map(({ id }) => id).sort();

/** Commits the project, and runs the workflow's scripts in a new clone until one fails, as GitHub does. */
async function push(workflow: string, secrets: Record<string, string>): Promise<Result> {
  await laptop.ok('git init && git add Dockerfile index.html *.yaml .gitignore .dockerignore');
  await laptop.ok('git -c user.name=test -c user.email= commit -m release && rm -rf runner && git clone . runner');
  // This laptop has the client already. test/releases/npm.test.ts installs its package.
  const steps = parse(workflow).jobs.deploy.steps.filter(({ run }) => run && !run.startsWith('npm install'));
  const scripts = steps.map(({ run, env = {} }) => {
    const variables = Object.entries(env).map(([name, text]) => `${name}='${secrets[/secrets\.(\w+)/.exec(text)[1]]}'`);
    return `(${[...variables, run].join('\n')})`;
  });
  return laptop.run(['set -e; cd runner; unset TSCLUSTER_HOST; RUNNER_TEMP=$HOME', ...scripts].join('\n'));
}

describe.skipIf(lacksPrograms)('the first month', () => {
  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'mon', network: '10.203.77', count: 1 });
    ({ guide, laptop } = await setUpTutorial(hosts));
    await follow('first-week', 'An app with an address');
    await follow('first-week', 'A database with a nightly backup');
    await follow('backup', 'Set up backups');
  });
  afterAll(() => hosts?.down());

  test("a deploy with --prune would remove nothing of the tutorial's stack", async () => {
    expect(await laptop.ok('tscluster stack diff --prune shop')).toContain('shop_db: unchanged');
  });

  test('a dump brings deleted rows back', async () => {
    const [dump, load] = blocksIn('docs/databases.md', 'Make a dump');
    await guide.follow([dump]);
    await query('shop', 'delete from orders where id > 1');
    await guide.follow([load]);
    expect(await countOrders('shop')).toBe('1000\n');
  });

  test('the database accepts only its new password', async () => {
    const logIn = (password: string) =>
      laptop.run(`tscluster exec shop_db sh -c 'PGPASSWORD=${password} psql -U postgres -h $(hostname) -c ""'`);
    const before = read('db_password.txt');
    expect(await logIn(before)).toMatchObject({ code: 0 });
    await follow('databases', 'Change the password');
    expect(await logIn('$(cat /run/secrets/db_password)')).toMatchObject({ code: 0 });
    expect((await logIn(before)).stderr).toContain('password authentication failed');
  });

  test('the repository accepts only its new password', async () => {
    const [add, update, remove] = blocksIn('docs/backup.md', 'Change the password');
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

  test('a maintenance page comes and goes, and restarts no task of the site', async () => {
    const before = await listTasks('shop_web');
    await follow('maintenance-page', 'Close the site');
    await expect(visit('shop')).rejects.toThrow('503');
    await follow('maintenance-page', 'Open it again');
    expect([await visit('shop'), await listTasks('shop_web')]).toEqual(['Open\n', before]);
  });

  test('staging has its own secrets and data', async () => {
    await follow('staging', 'Staging beside production');
    await follow('staging', "Copy production's data to staging");
    await query('staging', 'delete from orders where id > 1');
    expect([await countOrders('staging'), await countOrders('shop')]).toEqual(['1\n', '1000\n']);
    expect(await laptop.ok('tscluster exec staging_web cat /run/secrets/api_key')).toBe('a-test-key\n');
  });

  test('the workflow ships a good commit, and keeps a bad one from production', async () => {
    await guide.follow(blocksIn('docs/remote-access.md', 'With a certificate').slice(0, 1));
    const [access, workflow] = blocksIn('docs/staging.md', 'A CI workflow');
    const printed = [];
    for (const { line } of commandsOf(access)) printed.push(await laptop.ok(line));
    const secrets = {
      CLUSTER_ACCESS: printed[1],
      API_KEY: read('api_key.txt'),
      DB_PASSWORD: read('db_password.txt'),
      STAGING_API_KEY: read('staging/api_key.txt'),
      STAGING_DB_PASSWORD: read('staging/db_password.txt'),
    };
    const database = await listTasks('shop_db');
    laptop.write({ 'index.html': 'Sale\n' });
    const good = await push(workflow.text, secrets);
    expect(good.code, good.stderr).toBe(0);
    const history = () => laptop.ok('tscluster service history --format {{.Commit}} shop_web');
    const shipped = await history();
    expect(shipped).toContain((await laptop.ok('git rev-parse HEAD')).slice(0, 7));

    await laptop.ok("echo 'CMD exit 3' >> Dockerfile");
    const failure = { code: 1, stderr: expect.stringContaining('rolled back') };
    expect(await push(workflow.text, secrets)).toMatchObject(failure);
    expect([await visit('staging'), await visit('shop')]).toEqual(['Sale\n', 'Sale\n']);
    expect([await history(), await listTasks('shop_db')]).toEqual([shipped, database]);
    await laptop.ok('git checkout HEAD~ Dockerfile');
  });

  test("each counterpart of Compose's commands works", async () => {
    const table = sectionOf(readFileSync(join(projectDir, 'docs/from-compose.md'), 'utf8'), 'Commands');
    for (const [, line] of table.matchAll(/\| `(tscluster .*)`/g)) await laptop.ok(line);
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
