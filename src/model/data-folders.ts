/** The folders in which databases keep their files. Two servers on one of them destroy it. Pure. */

import type { EffectiveUpdateConfig } from './defaults.ts';
import { effectiveUpdateConfig } from './defaults.ts';
import type { TaskSpec, UpdateConfig } from './spec.ts';

/** The usual targets, with all below them. `/data` is too common to say anything. */
const dataFolders: Readonly<Record<string, readonly string[]>> = {
  PostgreSQL: ['/var/lib/postgresql', '/var/lib/pgsql', '/bitnami/postgresql', '/home/postgres/pgdata'],
  'MySQL or MariaDB': ['/var/lib/mysql', '/bitnami/mysql', '/bitnami/mariadb'],
  MongoDB: ['/data/db', '/data/configdb', '/var/lib/mongodb', '/bitnami/mongodb'],
  'Redis or Valkey': ['/var/lib/redis', '/var/lib/valkey', '/bitnami/redis', '/bitnami/valkey'],
  etcd: ['/var/lib/etcd', '/etcd-data', '/bitnami/etcd'],
  'SQL Server': ['/var/opt/mssql'],
  Elasticsearch: ['/usr/share/elasticsearch/data'],
  OpenSearch: ['/usr/share/opensearch/data'],
  ClickHouse: ['/var/lib/clickhouse'],
  Cassandra: ['/var/lib/cassandra'],
  CockroachDB: ['/cockroach/cockroach-data'],
  CouchDB: ['/opt/couchdb/data'],
  InfluxDB: ['/var/lib/influxdb', '/var/lib/influxdb2'],
  Kafka: ['/var/lib/kafka', '/bitnami/kafka'],
  RabbitMQ: ['/var/lib/rabbitmq'],
};

/** The first mount that outlives the task, and in which a database writes. */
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

/** The database that usually writes at this path of a container. */
export function databaseAt(target: string): string | undefined {
  const path = `${target}/`.replace(/\/(\.?\/)+/g, '/');
  return Object.entries(dataFolders).find(([, folders]) =>
    folders.some((folder) => path.startsWith(`${folder}/`)),
  )?.[0];
}

/** The settings by which tasks of this spec replace others: a database always stops first. */
export function safeUpdateConfig(task: TaskSpec, config: UpdateConfig | undefined): EffectiveUpdateConfig {
  const effective = effectiveUpdateConfig(config);
  return dataFolderOf(task) === undefined ? effective : { ...effective, order: 'stop-first' };
}
