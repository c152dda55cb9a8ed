/** A stack with a migration, a nightly job, a route and a built image returns as a whole. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { beCalm, formCluster } from '../cluster.ts';
import { type Host, Hosts } from '../hosts.ts';
import { serveLocalImages } from '../images.ts';
import { Laptop } from '../laptop.ts';
import { askRoute, underLoad } from '../route-load.ts';

let hosts: Hosts;
let host: Host;
let laptop: Laptop;
const site = 'shop.example.com';
const getJournal = () => join(hosts.dir, 'journal');
const readJournal = () => readFileSync(getJournal(), 'utf8').trim().split('\n');

/** Only a script answers a POST. The jobs write their release into the journal. */
async function deploy(release: number): Promise<void> {
  const describeJob = (name: string) => ({
    image: 'shop/app',
    command: ['sh', '-c', `echo ${name} $$(cat /release) >>/journal`],
    volumes: [`${getJournal()}:/journal`],
  });
  const depends_on = { migrate: { condition: 'service_completed_successfully' } };
  const quick = { update_config: { monitor: '100ms' } };
  const services = {
    migrate: { ...describeJob('migrate'), restart: 'no', deploy: quick },
    nightly: { ...describeJob('nightly'), 'x-schedule': '30 2 29 2 *', depends_on },
    web: {
      image: 'shop/app',
      build: '.',
      'x-routes': [`${site}:80,tls=internal`],
      'x-drain-delay': '1s',
      depends_on,
      deploy: quick,
    },
  };
  laptop.write({
    'shop/compose.yaml': JSON.stringify({ services }),
    'shop/release': String(release),
    'shop/index.cgi': `#!/bin/sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n'\ncat /release\n`,
    'shop/Dockerfile': `FROM docker.io/library/busybox
COPY --chmod=755 index.cgi /www/cgi-bin/
COPY release /release
STOPSIGNAL SIGKILL
CMD exec httpd -f -h /www -p 80
`,
  });
  await laptop.ok('cd shop && tscluster stack deploy --build --builder buildah shop');
}

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'sth', network: '10.203.199', count: 1 });
  host = hosts.host(1);
  await serveLocalImages(hosts);
  await formCluster(hosts, 1);
  await host.ok(beCalm);
  laptop = await Laptop.up(hosts);
  writeFileSync(getJournal(), '');
});
afterAll(() => hosts?.down());

test('--to 3 gives all but the migration release 3 and loses no request, and the next rollback gives 2', async () => {
  const releases = [1, 2, 3, 4, 5];
  for (const release of releases) await deploy(release);
  for (const [flags, release] of [
    ['--to 3', 3],
    ['', 2],
  ] as const) {
    const work = async () => {
      expect(await laptop.ok(`tscluster stack rollback ${flags} shop`)).toContain(`to deploy ${release}`);
    };
    const { sent, lost } = await underLoad([host.address], site, work, 4);
    expect([sent > 0, lost, await askRoute(host.address, site)]).toEqual([true, [], `200 ${release}`]);
    await laptop.ok('tscluster service run shop_nightly');
    await expect.poll(() => readJournal().at(-1)).toBe(`nightly ${release}`);
  }
  expect(readJournal()).toEqual([...releases.map((release) => `migrate ${release}`), 'nightly 3', 'nightly 2']);
  const history = await host.ok(['stack', 'history', '--format', '{{.Deploy}} {{.Outcome}} {{.State}}', 'shop']);
  expect(history).toBe('5 worked \n4 worked \n3 worked \n2 worked current, runs\n1 worked rollback target\n');
}, 300_000);
