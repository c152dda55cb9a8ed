/** No client starts a real PostgreSQL without its rows. The tests build on each other. */
import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { pushImage } from '../fixtures/images.ts';
import { postgresImage } from '../fixtures/postgres.ts';
import { dockerClients } from '../support/docker-client.ts';
import { beCalm, formCluster } from './cluster.ts';
import { execute, type Host, Hosts, type Result, tscluster, until } from './hosts.ts';
import { lacksPostgres } from './product.ts';

let hosts: Hosts;
let host: Host;

const data = '/var/lib/postgresql/data';
const dockerPath = dockerClients().at(-1)?.path;
const ours = (line: string) => host.cli(line.split(' '));
const docker = (line: string) =>
  execute(dockerPath ?? '', line.split(' '), {
    env: { ...process.env, DOCKER_HOST: `unix://${host.socket}`, DOCKER_CONFIG: join(host.dir, 'docker') },
  });
const query = (sql: string) =>
  until('the database', () => host.ok(['exec', 'shop_db', 'psql', '-U', 'postgres', '-Atc', sql]));

function deploy(changes: object, { client = ours, flags = '', key = 'db', deploy: more = {} } = {}): Promise<Result> {
  const settings = { update_config: { monitor: '1s' }, ...more };
  const services = { [key]: { image: 'postgres:15', volumes: [`data:${data}`], deploy: settings, ...changes } };
  const file = join(hosts.dir, 'compose.yaml');
  writeFileSync(file, JSON.stringify({ version: '3.8', services, volumes: { data: {}, other: {} } }));
  return client(`stack deploy ${flags}-c ${file} shop`);
}

const refused = { code: 1, stderr: expect.stringContaining('in place of volume "shop_data", which has files') };

describe.skipIf(lacksPostgres || dockerPath === undefined)('a change of a database on a real host', () => {
  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'lef', network: '10.210.83', count: 1 });
    host = hosts.host(1);
    hosts.mirrors = [await hosts.startRegistry()];
    await pushImage(hosts.mirrors[0], 'library/postgres:15', postgresImage(0, data, true));
    await host.start();
    await formCluster(hosts, 1);
    await host.ok(beCalm);
    expect(await deploy({})).toMatchObject({ code: 0 });
    await query("create table if not exists notes as select 'kept' as note");
  });
  afterAll(() => hosts?.down());

  test.each([
    ['another volume', { volumes: [`other:${data}`] }, `--mount-add source=other,target=${data}`],
    [
      'a mount one level up',
      { volumes: ['data:/var/lib/postgresql'] },
      `--mount-rm ${data} --mount-add source=shop_data,target=/var/lib/postgresql`,
    ],
    ['an added PGDATA', { environment: { PGDATA: `${data}/pgdata` } }, `--env-add PGDATA=${data}/pgdata`],
    ['a removed mount', { volumes: [] }, `--mount-rm ${data}`],
  ])('%s is refused through each client', async (_, changes, flags) => {
    for (const client of [ours, docker]) {
      expect(await deploy(changes, { client })).toMatchObject(refused);
      expect(await client(`service update -d ${flags} shop_db`)).toMatchObject(refused);
    }
  });

  test('a renamed service is refused, and so is a removed stack that returns without its volume', async () => {
    expect(await deploy({ volumes: [] }, { key: 'pg', flags: '--prune ' })).toMatchObject(refused);
    await host.ok(['stack', 'rm', '--detach=false', 'shop']);
    for (const client of [ours, docker]) expect(await deploy({ volumes: [] }, { client })).toMatchObject(refused);
    expect(await deploy({})).toMatchObject({ code: 0 });
    expect(await query('select note from notes')).toBe('kept\n');
  });

  test("the commands that Docker's client prints take the rows along, and its label leaves them", async () => {
    const other = { volumes: [`other:${data}`] };
    const env = { PATH: `${dirname(tscluster)}:${process.env['PATH']}`, TSCLUSTER_HOST: `unix://${host.socket}` };
    const { stderr } = await deploy(other, { client: docker });
    for (const line of stderr.match(/(?<=^ +)(tscluster|#) .*/gm) ?? expect.fail(stderr)) {
      const step = line.startsWith('#')
        ? deploy(other, { client: docker })
        : execute('bash', ['-o', 'pipefail', '-c', line], { env });
      expect(await step, line).toMatchObject({ code: 0 });
    }
    expect(await query('select note from notes')).toBe('kept\n');
    const back = await deploy({}, { client: docker });
    const [, name, value] = /write (\S+): "(.*?)" under/.exec(back.stderr) ?? expect.fail(back.stderr);
    expect(await deploy({}, { client: docker, deploy: { labels: { [name]: value } } })).toMatchObject({ code: 0 });
  });
});
