/** docs/schedules.md, and the backup of a large database, on real containers. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { splitWords } from '../../src/stack/file/values.ts';
import { buildImage, busyboxFiles, programFiles, pushImage } from '../fixtures/images.ts';
import { postgresImage } from '../fixtures/postgres.ts';
import { serveRestic } from '../fixtures/restic-server.ts';
import { beCalm, formCluster, running } from './cluster.ts';
import { blocksIn } from './guide.ts';
import { execute, Hosts, hangMs } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
const cli = (line: string) => hosts.host(1).cli(splitWords(line));
const ok = (line: string, input?: string) => hosts.host(1).ok(splitWords(line), input);
const eventually = (line: string) => expect.poll(() => ok(line), { timeout: hangMs, interval: 1_000 });
const docker = (line: string) => execute('docker', ['-H', `unix://${hosts.host(1).socket}`, ...splitWords(line)]);
const file = () => join(hosts.dir, 'stack.yml');

/** With labels, which Docker's client reads too. */
const stack = `version: "3.9"
services:
  busy:
    image: busybox
    command: [md5sum, /dev/zero]
    stop_grace_period: 0s
    deploy:
      replicas: 1
      labels: { tscluster.autoscale: "max=2,cpu=30" }
      resources: { limits: { cpus: "0.02" } }
`;

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'cra', network: '10.202.80', count: 2 });
  await serveLocalImages(hosts);
  await formCluster(hosts, 1);
  await hosts.host(1).ok(beCalm);
  // Both need up to a minute, which passes during the first test.
  await ok(
    'service create --name tick --schedule "* * * * *" --restart-condition none busybox sh -c "echo tock; exit 3"',
  );
  writeFileSync(file(), stack);
  await ok(`stack deploy --detach=false -c ${file()} app`);
});
afterAll(() => hosts?.down());

test('the commands of the page back up a database that is being written, and restore it on another node', async () => {
  const [registry] = hosts.mirrors;
  const restic = buildImage({ files: { ...busyboxFiles(), ...programFiles('/usr/bin/restic') }, config: {} });
  await pushImage(registry, 'restic/restic:0.18.0', restic);
  await pushImage(registry, 'library/postgres:17-alpine', postgresImage());
  const repository = await serveRestic(hosts.outside);
  onTestFinished(repository.close);
  const [setUp, restore] = ['Set up the job', 'Restore the database'].map((heading) =>
    blocksIn('docs/reference/backups.md', heading)[0].text.trim().split('\n'),
  );
  const follow = async (lines: string[]) => {
    for (const line of lines)
      await ok(line.replace(/^.*?tscluster /, ''), /REPO/.test(line) ? `${repository.url}\n` : 'word\n');
  };
  const sql = (text: string) => `exec shop_db.1 psql -U postgres -Atc "${text}"`;
  await follow(setUp);
  await eventually(sql('select 1')).toBe('1\n');
  await ok(sql('create table orders as select generate_series(1, 1000) id'));
  const writing = cli(
    sql('do $$ begin loop update orders set id = 1001 - id; commit; perform pg_sleep(0.2); end loop; end $$'),
  );
  expect(await ok('service run shop_backup')).toMatch(/snapshot \w+ saved/);
  await ok(sql('drop table orders'));
  expect((await writing).stderr).toContain('"orders" does not exist');
  const home = (await ok('service ps --format {{.Node}} shop_db')).trim();
  const other = (await ok('node ls --format {{.Hostname}}')).split('\n').find((name) => name !== home);
  await ok(`volume move shop_data ${other}`);
  await eventually(sql('select 1')).toBe('1\n');
  await follow(restore);
  await eventually(sql('select count(distinct id), sum(id) from orders')).toBe('1000|500500\n');
  expect(await ok('service run shop_backup')).toMatch(/snapshot \w+ saved.*keep 2 snapshots/s);
});

test('a job runs when it is due, and its runs keep their exit codes and logs', async () => {
  await eventually('service ps tick').toMatch(/^\d+ .* UTC .* 3 +\w+ +failed: non-zero exit \(3\)/m);
  await ok('service update --schedule "0 0 29 2 *" tick');
  await eventually('service ls').toMatch(/tick .*\(next in .*, last failed\)/);
  expect(await cli('service run tick')).toMatchObject({ code: 3, stdout: 'tock\n' });
  expect(await ok('service logs --raw tick')).toContain('tock\ntock\n');
  await ok('service stop tick');
  expect(await ok('service ps tick')).toContain('none, it is stopped');
  await ok('service start tick');
});

test('a busy service grows, shows its throttling, and keeps its number through deploys', async () => {
  await eventually('service explain app_busy').toMatch(/from 1 to 2: CPU at \d+%.*limit is 0.02 .* throttled [1-9]/s);
  await eventually('stats --no-stream').toMatch(/app_busy\.2.* 2\.00% +[1-9][\d.]+%/);
  await eventually('stats --no-stream --service').toMatch(/app_busy .* 2\.00% +[1-9][\d.]+%/);
  expect(await ok('events --since 1h --until 0s --filter type=service')).toMatch(/by=autoscaler.*CPU at/);
  expect(await cli('service scale app_busy=1')).toMatchObject({ code: 1, stderr: expect.stringContaining('decides') });
  const before = await running(hosts.host(1), 'app_busy');
  await ok(`stack diff -c ${file()} app`);
  await ok(`stack deploy --detach=false -c ${file()} app`);
  expect((await running(hosts.host(1), 'app_busy')).map(({ id }) => id)).toEqual(before.map(({ id }) => id));
  expect(await docker(`stack deploy -c ${file()} app`)).toMatchObject({ code: 0 });
  expect(await ok('service inspect --format {{.Spec.Mode.Replicated.Replicas}} app_busy')).toBe('2\n');
});

test("Docker's client neither starts a scheduled job nor waits for it", async () => {
  // Docker 20.10 has jobs, but not in stack files.
  const create = 'service create --name leap --mode replicated-job --label "tscluster.schedule=0 0 29 2 *" busybox';
  expect(await docker(create)).toMatchObject({ code: 0 });
  expect(await docker('service update --force leap')).toMatchObject({ code: 0 });
  expect(await ok('service ps -q leap')).toBe('');
});
