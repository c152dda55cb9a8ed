/** `psql` reaches a real PostgreSQL with a URL that only a secret has. */
import { writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { pushImage } from '../fixtures/images.ts';
import { postgresImage } from '../fixtures/postgres.ts';
import { beCalm, formCluster, running } from './cluster.ts';
import { type Host, Hosts } from './hosts.ts';
import { lacksPostgres } from './product.ts';

let hosts: Hosts;
let host: Host;

const makeUrl = (password: string) => `postgres://postgres:${password}@db/postgres\n`;
const query = (sql: string) => host.ok(['exec', 'shop_app', 'sh', '-c', `psql "$DATABASE_URL" -Atc "${sql}"`]);
const ask = (path: string) =>
  new Promise<string>((resolve, reject) => {
    get({ socketPath: host.socket, path }, (answer) => resolve(text(answer))).on('error', reject);
  });

const quick = { update_config: { monitor: '1s' } };
const stack = {
  services: {
    db: {
      image: 'postgres:16',
      volumes: ['data:/var/lib/postgresql/data'],
      environment: { POSTGRES_PASSWORD_FILE: '/run/secrets/password' },
      secrets: ['password'],
      healthcheck: {
        test: 'psql -U postgres -c ""',
        interval: '300ms',
        retries: 200,
      },
      deploy: quick,
    },
    app: {
      image: 'postgres:16',
      init: true,
      command: ['sh', '-c', 'psql "$$DATABASE_URL" -Atc "select \'connected\'" && exec sleep 9999'],
      secrets: [{ source: 'db_url', 'x-env': 'DATABASE_URL' }],
      healthcheck: { test: 'psql "$$DATABASE_URL" -c ""', interval: '300ms', retries: 200 },
      depends_on: { db: { condition: 'service_healthy' } },
      deploy: quick,
    },
  },
  volumes: { data: {} },
  secrets: { password: { content: 'first-hunter' }, db_url: { file: 'url.txt' } },
};

describe.skipIf(lacksPostgres)('a secret as a variable', () => {
  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'var', network: '10.210.91', count: 1 });
    host = hosts.host(1);
    hosts.mirrors = [await hosts.startRegistry()];
    await pushImage(hosts.mirrors[0], 'library/postgres:16', postgresImage(0));
    await formCluster(hosts, 1);
    await host.ok(beCalm);
    writeFileSync(join(hosts.dir, 'url.txt'), makeUrl('first-hunter'));
    writeFileSync(join(hosts.dir, 'compose.yaml'), JSON.stringify(stack));
    await host.ok(['stack', 'deploy', '-c', join(hosts.dir, 'compose.yaml'), 'shop']);
  });
  afterAll(() => hosts?.down());

  test('serves the program, its health check, exec and a one-off task', async () => {
    expect(await host.ok(['service', 'logs', '--raw', 'shop_app'])).toContain('connected');
    expect((await query('select 6 * 7')).trim()).toBe('42');
    const run = ['service', 'run', 'shop_app', 'sh', '-c', 'psql "$DATABASE_URL" -Atc "select 5 * 5"'];
    expect(await host.ok(run)).toContain('25');
  });

  test('is rotated by a restart', async () => {
    const [before] = await running(host, 'shop_app');
    // The events have each command's words, but not its input.
    await host.ok('exec -i shop_db psql -U postgres'.split(' '), "alter user postgres password 'second-hunter'");
    await host.ok(['secret', 'update', 'shop_db_url', '-'], makeUrl('second-hunter'));
    expect((await running(host, 'shop_app'))[0].id).not.toBe(before.id);
    expect((await query('select 1')).trim()).toBe('1');
  });

  test('is in nothing that a full key can inspect', async () => {
    const answers = [await ask('/info'), await ask(`/events?since=0&until=${Math.ceil(Date.now() / 1000)}`)];
    for (const [list, suffix] of [
      ...['services', 'tasks', 'secrets', 'nodes'].map((kind) => [`/${kind}`, '']),
      ['/containers/json?all=1', '/json'],
    ]) {
      const answer = await ask(list);
      const paths = JSON.parse(answer).map(({ ID, Id }) => `/${list.split(/[/?]/)[1]}/${ID ?? Id}${suffix}`);
      answers.push(answer, ...(await Promise.all(paths.map(ask))));
    }
    for (const line of ['service history --show-values shop_app', 'service explain shop_app', 'doctor'])
      answers.push(JSON.stringify(await host.cli(line.split(' '))));
    const all = answers.join('\n');
    expect(all).toContain('env/DATABASE_URL');
    expect(all).toContain('POSTGRES_PASSWORD_FILE=');
    for (const password of ['first-hunter', 'second-hunter'])
      for (const form of [password, btoa(makeUrl(password))]) expect(all.includes(form), form).toBe(false);
  });
});
