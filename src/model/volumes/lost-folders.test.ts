import { expect, test } from 'vitest';
import { packedMode } from '../services/packed-files.ts';
import { findMovedData, predictImageVolume } from './database-servers.ts';
import { hidesDatabase, listLostFolders } from './lost-folders.ts';

const data = '/var/lib/postgresql/data';
const volume = (Target: string, more = {}) => ({ Type: 'volume', Source: 'v', Target, ...more });
const outer = { Image: 'postgres:16', Mounts: [volume('/var/lib/postgresql')] };
const site = { Image: 'wordpress' };

test.each<[string, object, string, string[]]>([
  ['a site', site, '/var/www/html', ['image']],
  ['a site with a volume there', { ...site, Mounts: [volume('/var/www/html/')] }, '/var/www/html', []],
  ['a site with a volume below', { ...site, Mounts: [volume('/var/www/html/up')] }, '/var/www/html', []],
  ['a site with a tmpfs', { ...site, Mounts: [{ Type: 'tmpfs', Target: '/www' }] }, '/www', []],
  ['a site with an upload', { ...site, Secrets: [{ File: { Name: '/www/a', Mode: packedMode } }] }, '/www', []],
  ['a folder of logs', site, '/var/log', []],
  ['a cache', { Image: 'redis:7@sha256:1' }, '/data', []],
  ['a database without a volume', { Image: 'postgres:alpine' }, data, ['database']],
  ["a database's client", { Image: 'postgres:16', Args: ['pg_dump'] }, data, []],
  ['a database inside its volume', outer, data, ['hidden']],
  ['the same with settings', { ...outer, Args: ['postgres', '-c', 'fsync=on'] }, data, ['hidden']],
  ['the same with PGDATA below', { ...outer, Env: [`PGDATA=${data}/pg`] }, data, ['hidden']],
  ['the same with PGDATA beside', { ...outer, Env: [`PGDATA=${data}2`] }, data, []],
  ['the same with -D', { ...outer, Args: ['-D', '/var/lib/postgresql/pg'] }, data, []],
  ['the same with data_directory', { ...outer, Args: ['-c', 'data_directory=/var/lib/postgresql/pg'] }, data, []],
  ['the same with another program', { ...outer, Command: ['sleep'] }, data, []],
  ['a MongoDB inside its volume', { Image: 'mongo', Mounts: [volume('/data')] }, '/data/db', ['hidden']],
  ['the same with --dbpath', { Image: 'mongo', Mounts: [volume('/data')], Args: ['--dbpath=/data/x'] }, '/data/db', []],
])('%s has the right lost folders', (_, container, target, kinds) => {
  const lost = listLostFolders(container, [{ target }]);
  expect(lost.map((one) => [hidesDatabase(one) ? 'hidden' : one.kind, one.target])).toEqual(
    kinds.map((kind) => [kind, target]),
  );
});

test.each<[string, object, string[]]>([
  ['/var/lib/postgresql/16', outer, []],
  ['/pg', { ...outer, Mounts: [volume('/pg')] }, []],
  [data, outer, ['image']],
  [`${data}/pg`, outer, ['image']],
  ['/pg', outer, ['image']],
  ['/var/lib/postgresql/16', { ...outer, Env: [`PGDATA=${data}`] }, ['image']],
])("with the image's PGDATA %s, %j loses %j", (folder, container, kinds) => {
  const movedTo = findMovedData([`PGDATA=${folder}`], data);
  expect(listLostFolders(container, [{ target: data, movedTo }]).map(({ kind }) => kind)).toEqual(kinds);
});

test.each([
  ['postgres:17.2-alpine', data],
  ['pgvector/pgvector:pg16', data],
  ['mariadb', '/var/lib/mysql'],
  ['postgres:18', undefined],
  ['postgres:alpine', undefined],
  ['timescale/timescaledb:2.17.0-pg18', undefined],
  ['bitnami/postgresql:16', undefined],
  ['somebody/postgres:16', undefined],
])('the name %s shows the volume %s', (image, target) => {
  expect(predictImageVolume(image)).toBe(target);
});
