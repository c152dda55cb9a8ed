/** A real PostgreSQL moves between hosts while a client writes, and keeps every committed row. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { buildImage, busyboxFiles, type Content, programFiles, pushImage } from '../fixtures/images.ts';
import { isAll } from '../support/tier.ts';
import { beCalm, formCluster, running } from './cluster.ts';
import { execute, Hosts, hangMs, until } from './hosts.ts';

const version = existsSync('/usr/lib/postgresql') ? readdirSync('/usr/lib/postgresql').at(-1) : undefined;
const home = `/usr/lib/postgresql/${version}`;

function postgresImage() {
  const programs = ['bin/postgres', 'bin/initdb', 'lib/plpgsql.so', 'lib/dict_snowball.so'];
  const files: Record<string, Content> = { ...busyboxFiles(), '/data': { dir: true, mode: 0o777 } };
  for (const program of programs) Object.assign(files, programFiles(`${home}/${program}`));
  for (const entry of readdirSync(`/usr/share/postgresql/${version}`, { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name);
    if (entry.isFile() && !/\/(man\/|extension\/(?!plpgsql))/.test(path)) files[path] = { file: readFileSync(path) };
  }
  files['/usr/share/zoneinfo'] = { dir: true };
  const init = `${home}/bin/initdb -k -U postgres --no-sync && echo host all all all trust >> $PGDATA/pg_hba.conf`;
  const Cmd = ['sh', '-c', `[ -d $PGDATA ] || { ${init}; }; exec ${home}/bin/postgres -h '*' -k /tmp`];
  const Env = ['PATH=/bin', 'PGDATA=/data/pg'];
  return buildImage({ files, config: { Cmd, Env, User: 'nobody', StopSignal: 'SIGINT' } });
}

describe.skipIf(version === undefined)('PostgreSQL under write load', () => {
  let hosts: Hosts;
  let isWriting = true;
  let writer: Promise<void> | undefined;
  const committed: string[] = [];
  const ok = (line: string) => hosts.host(1).ok(line.split(' '));
  const eventually = <T>(read: () => T) => expect.poll(read, { timeout: hangMs, interval: 200 });
  const copies = () => ok('volume ls --format {{.Node}}:{{.UsedBy}}');
  const sql = (input: string) => {
    const server = `host=${hosts.host(1).address} user=postgres connect_timeout=2`;
    return execute(`${home}/bin/psql`, ['-XAtq', server], { input, timeoutMs: 20_000 });
  };

  /** psql prints a row's id after its commit. */
  async function write(): Promise<void> {
    const insert = "insert into rows values (gen_random_uuid(), repeat('x', 1000)) returning id;\n";
    for (; isWriting; await pause(20))
      committed.push(...((await sql(insert.repeat(200))).stdout.match(/^\S{36}$/gm) ?? []));
  }

  async function expectEveryRowOn(node: string): Promise<void> {
    await eventually(async () => (await running(hosts.host(1), 'db')).map((task) => task.node)).toEqual([node]);
    await eventually(() => committed.length).toBeGreaterThan(committed.length + 400);
    const expected = [...committed];
    const found = new Set((await sql('select id from rows')).stdout.split('\n'));
    expect(expected.filter((id) => !found.has(id))).toEqual([]);
  }

  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'vma', network: '10.202.70', count: 3 });
    const registry = await hosts.startRegistry();
    hosts.mirrors = [registry];
    await pushImage(registry, 'library/postgres:latest', postgresImage());
    await formCluster(hosts, 1);
    await hosts.host(1).ok(beCalm);
    for (const node of ['n1', 'n3']) await ok(`node update --availability pause ${node}`);
    await ok('service create -d --name db -p 5432:5432 --mount source=data,target=/data postgres');
    const create = 'create table rows (id uuid primary key, text text)';
    await until('it answers', async () => (await sql(create)).code === 0 || undefined);
    await ok('node update --availability active n3');
    writer = write();
  });
  afterAll(async () => {
    isWriting = false;
    await writer;
    await hosts?.down();
  });

  test('is drained away with every committed row, and leaves a marked copy', async () => {
    await expectEveryRowOn('n2');
    await eventually(() => ok('node update --dry-run --availability drain n2')).toContain('with its volume "data"');
    await ok('node update --availability drain n2');
    await expectEveryRowOn('n3');
    expect(await copies()).toBe('n2:(old copy)\nn3:db.1\n');
    await ok('node update --availability active n2');
  });

  test('moves back with the rows that its old copy lacks', async () => {
    expect(await ok('volume move data n2')).toContain('moved volume "data" from node n3 to n2');
    await expectEveryRowOn('n2');
  });

  test.each(
    [
      ['leader', 1, 'n3'],
      ['source', 3, 'n2'],
      ['target', 3, 'n3'],
    ].slice(0, isAll ? undefined : 1),
  )('moves although the daemon of the %s is killed', async (_, victim, node) => {
    await ok(`volume move -d data ${node}`);
    await hosts.host(victim).stop('SIGKILL');
    await hosts.host(victim).start();
    // The second command follows the first move, or begins another if that one was given up.
    await eventually(async () => (await hosts.host(1).cli(['volume', 'move', 'data', node])).code).toBe(0);
    await expectEveryRowOn(node);
  });

  test('follows a changed constraint, and prune deletes only the old copy', async () => {
    await ok('service update --update-monitor 1s --constraint-add node.hostname==n2 db');
    expect(await ok('volume prune --force')).toContain('data (old copy on n3)');
    await expectEveryRowOn('n2');
    expect(await copies()).toBe('n2:db.1\n');
  });
});
