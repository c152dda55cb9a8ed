/**
 * The folders in which databases keep their files. Two servers on one such folder destroy its data.
 * Pure.
 */

import type { EffectiveUpdateConfig } from '../defaults.ts';
import { effectiveUpdateConfig } from '../defaults.ts';
import type { TaskSpec, UpdateConfig } from '../spec.ts';

interface Database {
  /**
   * The usual mount targets, including all paths below them. `/data` is too common to indicate a
   * database.
   */
  readonly folders: readonly string[];
  /**
   * Matches the images of the database's servers, by the last part of the image's name. Redis has
   * no pattern, because it is mostly a cache.
   */
  readonly images?: RegExp;
  /** Where those images write. Absent: in the first of `folders`. */
  readonly imageFolder?: string;
}

const databases: Readonly<Record<string, Database>> = {
  PostgreSQL: {
    folders: ['/var/lib/postgresql', '/var/lib/pgsql', '/bitnami/postgresql', '/home/postgres/pgdata'],
    images: /^(postgres(ql)?|postgis|pgvector|timescaledb)$/,
    imageFolder: '/var/lib/postgresql/data',
  },
  'MySQL or MariaDB': {
    folders: ['/var/lib/mysql', '/bitnami/mysql', '/bitnami/mariadb'],
    images: /^(mysql(-server)?|mariadb|percona(-server)?)$/,
  },
  MongoDB: { folders: ['/data/db', '/data/configdb', '/var/lib/mongodb', '/bitnami/mongodb'], images: /^mongo(db)?$/ },
  'Redis or Valkey': { folders: ['/var/lib/redis', '/var/lib/valkey', '/bitnami/redis', '/bitnami/valkey'] },
  etcd: { folders: ['/var/lib/etcd', '/etcd-data', '/bitnami/etcd'] },
  'SQL Server': { folders: ['/var/opt/mssql'], images: /^(mssql-server|azure-sql-edge)$/ },
  Elasticsearch: { folders: ['/usr/share/elasticsearch/data'], images: /^elasticsearch$/ },
  OpenSearch: { folders: ['/usr/share/opensearch/data'], images: /^opensearch$/ },
  ClickHouse: { folders: ['/var/lib/clickhouse'], images: /^clickhouse(-server)?$/ },
  Cassandra: { folders: ['/var/lib/cassandra'], images: /^cassandra$/ },
  CockroachDB: { folders: ['/cockroach/cockroach-data'] },
  CouchDB: { folders: ['/opt/couchdb/data'], images: /^couchdb$/ },
  InfluxDB: { folders: ['/var/lib/influxdb', '/var/lib/influxdb2'] },
  Kafka: { folders: ['/var/lib/kafka', '/bitnami/kafka'] },
  RabbitMQ: { folders: ['/var/lib/rabbitmq'] },
};

/** Finds where a database's image writes, by the last part of the image's name. */
export function findImageFolder(name: string): string | undefined {
  const database = Object.values(databases).find(({ images }) => images?.test(name));
  return database?.imageFolder ?? database?.folders[0];
}

/** Finds the first mount that outlives the task, and in which a database writes. */
export function dataFolderOf({
  ContainerSpec,
}: TaskSpec): { readonly target: string; readonly database: string } | undefined {
  for (const { Source, Target: target, ReadOnly } of ContainerSpec.Mounts ?? []) {
    if (!Source || ReadOnly === true) continue;
    const database = databaseAt(target);
    if (database !== undefined) return { target, database };
  }
  return undefined;
}

/** Returns the database that usually writes at this path of a container. */
export function databaseAt(target: string): string | undefined {
  const path = `${target}/`.replace(/\/(\.?\/)+/g, '/');
  return Object.entries(databases).find(([, { folders }]) =>
    folders.some((folder) => path.startsWith(`${folder}/`)),
  )?.[0];
}

/** Whether this path of a host is a socket, a device, its time zone or the like, and no data. */
export function isSystemPath(path: string): boolean {
  return /^\/((var\/)?run|dev|proc|sys|tmp)(\/|$)|^\/etc\/(localtime|timezone)$|\.sock$/.test(path);
}

/**
 * Whether images only read at this path of a container, because it holds their settings or their
 * init scripts.
 */
export function holdsSettings(target: string): boolean {
  return /^\/(etc(\/|$)|docker-entrypoint)/.test(target);
}

/**
 * Returns the settings by which tasks of this spec replace others. A database always stops first.
 */
export function safeUpdateConfig(task: TaskSpec, config: UpdateConfig | undefined): EffectiveUpdateConfig {
  const effective = effectiveUpdateConfig(config);
  return dataFolderOf(task) === undefined ? effective : { ...effective, order: 'stop-first' };
}
