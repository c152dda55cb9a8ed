/** All that is known of each database. `identifyDatabase` finds the row of a container. */

export interface Database {
  /** For display only. Rules compare the rows themselves. */
  readonly title: string;
  /** Absent: it is a store of records. */
  readonly role?: 'cache' | 'queue';
  /**
   * The usual mount targets, including all paths below them. `/data` is too common to indicate a
   * database.
   */
  readonly folders: readonly [string, ...string[]];
  /** Matches the images of its servers, by the last part of the image's name. */
  readonly images?: RegExp;
  /** Where those images write. Absent: in the first of `folders`. */
  readonly imageFolder?: string;
  /** Matches the programs that start its server, without their folder. */
  readonly programs: RegExp;
  /** Matches the commands that the entry point of its images passes to the server's program. */
  readonly commands?: RegExp;
  /** With this option, its images write to another folder. */
  readonly otherFolder?: { readonly option: RegExp; readonly folder: string };
  /** Matches the server's option that names its data folder, up to the value. */
  readonly folderOption?: RegExp;
  /** The variable that names its data folder. */
  readonly folderVariable?: string;
  /** The port that reveals it, whatever the name of its image. */
  readonly port?: number;
  /** Its images run init scripts and set passwords only if the data folder is empty. */
  readonly initializesOnce?: true;
  /**
   * The options of the server that its official image starts for those scripts. Each matches one
   * whole option with its value. The image's next version may add others, or change their order.
   */
  readonly temporaryOptions?: readonly RegExp[];
  /** The variables that set its passwords. Each also has a form with `_FILE`. */
  readonly passwordVariables?: readonly string[];
}

const rows = {
  postgres: {
    title: 'PostgreSQL',
    folders: ['/var/lib/postgresql', '/var/lib/pgsql', '/bitnami/postgresql', '/home/postgres/pgdata'],
    images: /^(postgres(ql)?|postgis|pgvector|timescaledb(-ha)?)$/,
    imageFolder: '/var/lib/postgresql/data',
    programs: /^(postgres|postmaster|patroni)$/,
    folderOption: /-D ?|(?:--|-c ?)data[-_]directory=/,
    folderVariable: 'PGDATA',
    port: 5432,
    initializesOnce: true,
    temporaryOptions: [/-D \S+/, /-c listen_addresses=/, /-p \d+/],
    passwordVariables: ['POSTGRES_PASSWORD', 'POSTGRESQL_PASSWORD', 'POSTGRESQL_POSTGRES_PASSWORD'],
  },
  mysql: {
    title: 'MySQL or MariaDB',
    folders: ['/var/lib/mysql', '/bitnami/mysql', '/bitnami/mariadb'],
    images: /^(mysql(-server)?|mariadb|percona(-server)?)$/,
    programs: /^(mysqld|mariadbd)([-_]safe)?$/,
    folderOption: /--datadir[= ]/,
    port: 3306,
    initializesOnce: true,
    temporaryOptions: [/--skip-networking/, /--default-time-zone=SYSTEM/],
    passwordVariables: ['MYSQL_ROOT_PASSWORD', 'MYSQL_PASSWORD', 'MARIADB_ROOT_PASSWORD', 'MARIADB_PASSWORD'],
  },
  mongo: {
    title: 'MongoDB',
    folders: ['/data/db', '/var/lib/mongodb', '/bitnami/mongodb', '/data/configdb'],
    images: /^mongo(db)?$/,
    programs: /^mongod$/,
    otherFolder: { option: /--configsvr\b/, folder: '/data/configdb' },
    folderOption: /--dbpath[= ]/,
    port: 27_017,
    initializesOnce: true,
    temporaryOptions: [/--pidfilepath[= ]\S*\/docker-entrypoint-temp-mongod\.pid/],
    passwordVariables: ['MONGO_INITDB_ROOT_PASSWORD', 'MONGODB_ROOT_PASSWORD', 'MONGODB_PASSWORD'],
  },
  redis: {
    title: 'Redis or Valkey',
    role: 'cache',
    folders: ['/var/lib/redis', '/var/lib/valkey', '/bitnami/redis', '/bitnami/valkey'],
    images: /^(redis(-stack(-server)?)?|valkey)$/,
    imageFolder: '/data',
    programs: /^(redis|redis-stack|valkey)-server$/,
    folderOption: /--dir /,
    port: 6379,
  },
  rabbitmq: {
    title: 'RabbitMQ',
    role: 'queue',
    folders: ['/var/lib/rabbitmq', '/bitnami/rabbitmq'],
    images: /^rabbitmq$/,
    programs: /^rabbitmq-server$/,
  },
  sqlServer: {
    title: 'SQL Server',
    folders: ['/var/opt/mssql'],
    images: /^(mssql-server|azure-sql-edge)$/,
    programs: /^sqlservr$/,
    port: 1433,
  },
  elasticsearch: {
    title: 'Elasticsearch',
    folders: ['/usr/share/elasticsearch/data'],
    images: /^elasticsearch$/,
    programs: /^(elasticsearch|eswrapper)$/,
  },
  opensearch: {
    title: 'OpenSearch',
    folders: ['/usr/share/opensearch/data'],
    images: /^opensearch$/,
    programs: /^opensearch$/,
  },
  clickhouse: {
    title: 'ClickHouse',
    folders: ['/var/lib/clickhouse'],
    images: /^clickhouse(-server)?$/,
    programs: /^clickhouse-server$/,
  },
  cassandra: { title: 'Cassandra', folders: ['/var/lib/cassandra'], images: /^cassandra$/, programs: /^cassandra$/ },
  couchdb: { title: 'CouchDB', folders: ['/opt/couchdb/data'], images: /^couchdb$/, programs: /^couchdb$/ },
  etcd: { title: 'etcd', folders: ['/var/lib/etcd', '/etcd-data', '/bitnami/etcd'], programs: /^etcd$/ },
  cockroach: {
    title: 'CockroachDB',
    folders: ['/cockroach/cockroach-data'],
    images: /^cockroach$/,
    programs: /^cockroach start(-single-node)?$/,
    commands: /^start(-single-node)?$/,
    folderOption: /--store[= ](?:path=)?/,
  },
  influxdb: { title: 'InfluxDB', folders: ['/var/lib/influxdb', '/var/lib/influxdb2'], programs: /^influxd$/ },
  influxdb3: {
    title: 'InfluxDB 3',
    folders: ['/home/influxdb3/.influxdb3', '/var/lib/influxdb3'],
    images: /^influxdb3(-core|-enterprise)?$/,
    programs: /^influxdb3 serve$/,
    commands: /^serve$/,
    folderOption: /--data-dir[= ]/,
    folderVariable: 'INFLUXDB3_DATA_DIR',
  },
  kafka: {
    title: 'Kafka',
    role: 'queue',
    folders: ['/var/lib/kafka', '/bitnami/kafka'],
    programs: /^kafka-server-start(\.sh)?$/,
  },
} as const satisfies Record<string, Database>;

export const databases: Readonly<Record<keyof typeof rows, Database>> = rows;

/** Where the images of the databases that initialize once look for init scripts. */
export const initScriptsFolder = '/docker-entrypoint-initdb.d';
