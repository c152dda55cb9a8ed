/** Finds a database whose files would go with its task. Pure. */

import { databaseAt } from '../model/data-folders.ts';
import type { ServiceEntry } from './document.ts';

/** By the last part of the image's name. Redis is left out, since it is mostly a cache. */
const folders: readonly (readonly [RegExp, string])[] = [
  [/^(postgres(ql)?|postgis|pgvector|timescaledb)$/, '/var/lib/postgresql/data'],
  [/^(mysql(-server)?|mariadb|percona(-server)?)$/, '/var/lib/mysql'],
  [/^mongo(db)?$/, '/data/db'],
  [/^couchdb$/, '/opt/couchdb/data'],
  [/^cassandra$/, '/var/lib/cassandra'],
  [/^clickhouse(-server)?$/, '/var/lib/clickhouse'],
  [/^elasticsearch$/, '/usr/share/elasticsearch/data'],
  [/^opensearch$/, '/usr/share/opensearch/data'],
  [/^(mssql-server|azure-sql-edge)$/, '/var/opt/mssql'],
];

export function databaseWarnings(key: string, entry: ServiceEntry): string[] {
  const { volumes = [], environment = {}, command = [], tmpfs = [] } = entry;
  const anonymous = volumes.find(({ type, source, target }) => type === 'volume' && !source && databaseAt(target));
  const folder = anonymous?.target ?? serverFolder(entry);
  if (folder === undefined) return [];
  // A tmpfs says that the data may go.
  const chosen = [
    ...volumes.filter((use) => (use.source || use.type === 'tmpfs') && !use.read_only).map(({ target }) => target),
    ...tmpfs.map((text) => text.replace(/:.*/, '')),
  ];
  const settings = [folder, ...Object.values(environment), ...command];
  if (!anonymous && chosen.some((target) => databaseAt(target) || settings.some((text) => text?.includes(target))))
    return [];
  return [
    `this database has no named volume, so it is empty after each restart or update: write volumes: ["${key}-data:${folder}"], and "${key}-data:" under the top-level volumes`,
  ];
}

/** Backups and migrations run the same images with another program. */
function serverFolder({ image = '', entrypoint = [], command = [] }: ServiceEntry): string | undefined {
  const [program = '-'] = [...entrypoint, ...command];
  if (!/^-|^(postgres|mysqld|mariadbd|mongod)$/.test(program)) return undefined;
  const [name = '', tag = 'latest'] = (image.replace('mssql/', 'mssql-').split('@')[0]?.split('/').at(-1) ?? '').split(
    ':',
  );
  const folder = folders.find(([pattern]) => pattern.test(name))?.[1];
  if (folder !== undefined && image.includes('bitnami')) return `/bitnami/${name}`;
  // From version 18 on, the image refuses a mount at the earlier place.
  return name === 'postgres' && !(Number.parseInt(tag, 10) < 18) ? '/var/lib/postgresql' : folder;
}
