/** docs/several-sites.md on one host. Each test continues where the one before ends. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { parse, stringify } from 'yaml';
import type { Block } from '../../support/markdown.ts';
import { running } from '../cluster.ts';
import { blocksIn, type Guide } from '../guide.ts';
import { Hosts } from '../hosts.ts';
import type { Laptop } from '../laptop.ts';
import { lacksPrograms, setUpTutorial } from '../tutorial.ts';

let hosts: Hosts;
let guide: Guide;
let laptop: Laptop;

const readSection = (heading: string) => blocksIn('docs/several-sites.md', heading);
const visit = (site: string, path = '') => laptop.ok(`curl -fsSL https://${site}.example.com/${path}`);
const listTasks = async (service: string) => (await running(hosts.host(1), service)).map(({ id }) => id);

/** Asks the database with the variables that this service has. The sites' image has no `psql`. */
function query(service: string, text: string, flags = '') {
  const variables = `$(tscluster exec ${service} env | grep ^PG)`;
  return laptop.run(`tscluster exec shared_db env ${variables} psql ${flags} -Atc "${text}"`);
}

const readRows = async (service: string) => (await query(service, 'select word from notes order by 1')).stdout;

function edit(client: string, change: (file) => unknown): void {
  const file = parse(readFileSync(join(laptop.dir, client, 'compose.yaml'), 'utf8'));
  change(file);
  laptop.write({ [`${client}/compose.yaml`]: stringify(file) });
}

describe.skipIf(lacksPrograms)('several sites', () => {
  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'sit', network: '10.203.79', count: 1 });
    ({ guide, laptop } = await setUpTutorial(hosts, ['acme', 'hotel', 'new']));
    for (const client of ['acme', 'hotel'])
      laptop.write({
        [`${client}/index.html`]: `page of ${client}`,
        [`${client}/Dockerfile`]: `FROM docker.io/library/busybox\nCOPY index.html /www/\nSTOPSIGNAL SIGKILL\nCMD ["httpd", "-f", "-h", "/www"]`,
      });
    await guide.follow([blocksIn('docs/backup.md', 'Set up backups').find(({ kind }) => kind === 'sh')]);
  });
  afterAll(() => hosts?.down());

  test('each site has its own database on one server, and its own name on the shared network', async () => {
    const blocks = readSection('Share a database');
    // The page's sites have one service, so none that would call `web`.
    const caller =
      'caller: { image: busybox, command: sleep 1d, stop_signal: SIGKILL, networks: [default, databases] }';
    const adapt = (client: string) => (block: Block) => ({
      ...block,
      text: block.text.replaceAll('acme', client).replace('services:', `$&\n  ${caller}`),
    });
    const sites = ['acme', 'hotel'].flatMap((client) => blocks.slice(2).map(adapt(client)));
    await guide.follow([...blocks.slice(0, 2), ...sites]);
    for (const client of ['acme', 'hotel']) {
      const inSite = `tscluster exec ${client}_web`;
      await laptop.ok(
        `${inSite} sh -c 'nc $PGHOST 5432 -e true && printf "upload of %s" ${client} > /www/uploads/file'`,
      );
      await query(`${client}_web`, `create table notes as select '${client}' word`);
      expect([await visit(client), await readRows(`${client}_web`)]).toEqual([`page of ${client}`, `${client}\n`]);
      const pages = await laptop.ok(
        `tscluster exec ${client}_caller sh -c 'for i in $(seq 20); do wget -qO- http://web/; done'`,
      );
      expect(pages).toBe(`page of ${client}`.repeat(20));
    }
    expect((await query('hotel_web', 'select 1', '-d acme')).stderr).toContain('permission denied');
    await laptop.ok('tscluster backups run');
  });

  test("one client's rows come back, and the other keeps its new ones", async () => {
    const before = await listTasks('shared_db');
    await query('acme_web', 'delete from notes');
    await query('hotel_web', "insert into notes values ('later')");
    await guide.follow(readSection("Restore one client's rows"));
    expect([await readRows('acme_web'), await readRows('hotel_web')]).toEqual(['acme\n', 'hotel\nlater\n']);
    expect(await listTasks('shared_db')).toEqual(before);
  });

  test('a renamed service has its files', async () => {
    edit('acme', (file) => Object.assign(file, { services: { site: file.services.web } }));
    await guide.follow(readSection('Rename a service'));
    expect(await visit('acme', 'uploads/file')).toBe('upload of acme');
  });

  test('a renamed stack has its files', async () => {
    const [volumes, commands] = readSection('Rename a stack');
    edit('hotel', (file) => Object.assign(file, parse(volumes.text)));
    await guide.follow([commands]);
    expect(await visit('hotel', 'uploads/file')).toBe('upload of hotel');
  });

  test('both domains lead to a site that has moved', async () => {
    const [routes, commands] = readSection('Move a site to another domain');
    edit('acme', (file) => Object.assign(file.services.site, parse(routes.text)));
    await guide.follow([commands]);
    // The proxy may learn of the certificate after the client.
    await expect.poll(async () => (await laptop.run('curl -sI https://acme.example.com')).stdout).toContain(' 308');
    for (const site of ['acme', 'new']) expect(await visit(site, 'uploads/file')).toBe('upload of acme');
    const answer = await laptop.ok("curl -sS -w '%{http_code} %{redirect_url}' https://acme.example.com/a");
    expect(answer).toBe('308 https://new.example.com/a');
  });

  test("no command finds a removed client's files, images or backups of volumes", async () => {
    const lists = ['service', 'secret', 'network', 'volume', 'route'].map((noun) => `tscluster ${noun} ls`);
    const searches = [
      ...lists,
      // An ended container, which stays a minute for its logs, still needs its public image.
      'tscluster image ls --format {{.Repository}}',
      'tscluster backups ls acme_uploads',
      `grep -rlsF -D skip 'upload of acme' ${hosts.host(1).dir}/data`,
      `ctr -a ${hosts.containerdSocket} -n ${hosts.host(1).containerdNamespace} images ls -q`,
      'set -a; . ./restic.env; restic snapshots',
      "tscluster exec shared_db psql -U postgres -c '\\l' -c '\\du'",
    ];
    const search = async () => {
      const found = [];
      for (const line of searches) {
        const { code, stdout } = await laptop.run(line);
        if (code === 0 && (stdout + line).includes('acme')) found.push(line);
      }
      return found;
    };
    await laptop.ok('tscluster backups run');
    expect(await search()).toEqual(searches);
    await guide.follow(readSection('Remove a client'));
    expect(await search()).toEqual([]);
    for (const line of ['volume export acme_uploads', 'volume restore acme_uploads', 'image save acme/site'])
      expect(await laptop.run(`tscluster ${line}`), line).toMatchObject({ code: 1 });

    expect(await laptop.ok('tar -xOf acme-uploads.tar --wildcards "*file"')).toBe('upload of acme');
    expect(await laptop.ok('tscluster exec -i shared_db pg_restore -f - < acme.dump')).toContain('\nacme\n');
    expect(await laptop.ok('tar -xOf acme-image.tar manifest.json')).toContain('acme/site:latest');
    expect([await visit('hotel'), await readRows('seaside_web')]).toEqual(['page of hotel', 'hotel\nlater\n']);
    await laptop.ok('tscluster backups check');
  });

  test('a renamed client leaves under both its names', async () => {
    expect(await laptop.ok('tscluster stack rm --volumes seaside hotel 2>&1')).not.toContain('stays');
    expect(await laptop.ok('tscluster volume ls -q && tscluster image ls --format {{.Repository}}')).not.toMatch(
      /hotel|seaside/,
    );
  });
});
