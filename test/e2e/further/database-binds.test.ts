/** A real PostgreSQL in a bind mount fails the backups, until the printed commands have moved it. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { pushImage } from '../../fixtures/images.ts';
import { postgresImage } from '../../fixtures/postgres.ts';
import { lacks } from '../../support/ability.ts';
import { BackupSite, pushTo } from '../backup-site.ts';
import { beCalm, formCluster, postponeBackups } from '../cluster.ts';
import { Hosts, tscluster, until } from '../hosts.ts';

const target = '/var/lib/postgresql/data';
let site: BackupSite;

const manager = () => site.hosts.host(1);
const ok = (line: string) => manager().ok(line.split(' '));
const sql = (service: string, text: string) =>
  until(`${service} answers`, () => manager().ok(['exec', `${service}.1`, 'psql', '-U', 'postgres', '-Atc', text]));

function makeFolder(name: string): string {
  mkdirSync(join(site.hosts.dir, name));
  return join(site.hosts.dir, name);
}

/** The test hosts share their files, so `ssh` only has to hand its words to a second shell. */
async function follow(commands: readonly string[]): Promise<void> {
  const script = [
    `cd ${site.hosts.dir}`,
    `tscluster() { ${process.execPath} ${tscluster} "$@"; }`,
    'ssh() { [ "$1" = root@n2 ] && shift && sh -c "$*"; }',
    ...commands,
  ].join('\n');
  const { code, stderr } = await manager().run('sh', ['-ec', script]);
  expect(code, `${script}\n${stderr}`).toBe(0);
}

async function failBackup(service: string) {
  await sql(service, 'create table if not exists rows as select 42');
  const { code, stderr } = await manager().cli(['backups', 'run']);
  expect([code, stderr]).toEqual([1, expect.stringContaining(`cannot save the PostgreSQL files of ${service}`)]);
  return { stderr, commands: stderr.match(/^ +(ssh|tscluster) (?!.*--label-add).*/gm) ?? [] };
}

async function expectRowsInBackup(service: string): Promise<void> {
  expect(await sql(service, 'select * from rows')).toBe('42\n');
  const [, volume] = new RegExp(`saved (${service}\\S+) from node n2.*is complete`, 's').exec(await ok('backups run'));
  await sql(service, 'delete from rows');
  await ok(`volume restore --force ${volume}`);
  expect(await sql(service, 'select * from rows')).toBe('42\n');
}

describe.skipIf(lacks('restic') || lacks('pg_ctlcluster'))('a database in a folder of a worker', () => {
  beforeAll(async () => {
    const hosts = await Hosts.up({ prefix: 'tsdb', network: '10.204.66', count: 2 });
    site = new BackupSite(hosts, { restic: 'this system', storage: 'a local folder' }, undefined);
    await formCluster(hosts, 1);
    await manager().ok(beCalm);
    await pushTo(manager(), (registry) => pushImage(registry, 'own/db:1', postgresImage(1)));
    await ok(`secret create offsite ${site.envFile()}`);
    await manager().ok(postponeBackups);
    await ok('update --backup-to offsite');
    await ok('node update --availability pause n1');
  });
  afterAll(() => site?.down());

  test('moves into a volume of its stack', async () => {
    const write = (mount: string, more = '') =>
      writeFileSync(
        join(site.hosts.dir, 'compose.yaml'),
        `services:\n  db:\n    image: own/db:1\n    deploy: { update_config: { monitor: 1s } }\n    volumes:\n      ${mount}\n${more}`,
      );
    write(`- ${makeFolder('shop')}:${target}`);
    await follow(['tscluster stack deploy shop']);
    const { stderr, commands } = await failBackup('shop_db');
    const [, mount, key] = /write "(.*?)" in place of the present mount, add "(.*?)" under/.exec(stderr);
    await follow(commands.slice(0, 2));
    write(mount, `volumes:\n  ${key}\n`);
    await follow(commands.slice(2));
    await expectRowsInBackup('shop_db');
  });

  test('moves into a volume of a single service', async () => {
    const mount = `type=bind,source=${makeFolder("shop's rows")},target=${target}`;
    await manager().ok(['service', 'create', '--name', 'db', '--update-monitor', '1s', '--mount', mount, 'own/db:1']);
    await follow((await failBackup('db')).commands);
    await expectRowsInBackup('db');
  });
});
