/** Finds a database whose files would go with its task, or that anyone can reach. Pure. */

import { databaseAt, findImageFolder, holdsSettings, isSystemPath } from '../model/volumes/data-folders.ts';
import type { PortEntry, ServiceEntry } from './file/document.ts';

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
  const mayHaveData = (target: string): boolean =>
    databaseAt(target) !== undefined ||
    target.startsWith(`${folder}/`) ||
    settings.some((text) => text?.includes(target)) ||
    (isRepackaged(entry) && !holdsSettings(target) && !isSystemPath(target));
  if (!anonymous && chosen.some(mayHaveData)) return [];
  return [
    `this database has no named volume, so it is empty after each restart or update: write volumes: ["${key}-data:${folder}"], and "${key}-data:" under the top-level volumes`,
  ];
}

/** The publishers whose images write where `serverFolder` says. */
const knownPublishers =
  /^(library|amd64|arm64v8|bitnami\w*|linuxserver|mysql|mariadb|percona|postgis|pgvector|timescale|mssql|elasticsearch|opensearchproject|clickhouse|apache)$/;

/** Whether somebody else has published the image, who may keep its data in any folder. */
function isRepackaged({ image = '' }: ServiceEntry): boolean {
  const publisher = image.split('/').at(-2);
  // A registry's host, directly before the name, is taken for a mirror.
  return publisher !== undefined && !/[.:]/.test(publisher) && !knownPublishers.test(publisher);
}

/** Of SQL Server, MySQL, PostgreSQL, Redis and MongoDB. They give away an image of any name. */
const databasePorts = [1433, 3306, 5432, 6379, 27_017];

/** A port with an address of its own is the user's choice. */
export function warnOfOpenPorts(entry: ServiceEntry, ports: readonly PortEntry[]): string[] {
  return ports
    .filter(({ host_ip: address = '' }) => ['', '0.0.0.0', '::', '[::]'].includes(address))
    .filter(({ target }) => databasePorts.includes(target) || serverFolder(entry) !== undefined)
    .map(
      ({ target, published }) =>
        `this database's port ${target} is published to all who can reach a node, past the host's firewall. Other services do not need that: remove the port, or write "127.0.0.1:${published || target}:${target}" in its place`,
    );
}

/** Backups and migrations run the same images with another program. */
export function serverFolder({ image = '', entrypoint = [], command = [] }: ServiceEntry): string | undefined {
  const [program = '-'] = [...entrypoint, ...command];
  if (!/^-|^(postgres|mysqld|mariadbd|mongod)$/.test(program)) return undefined;
  const [name = '', tag = 'latest'] = (image.replace('mssql/', 'mssql-').split('@')[0]?.split('/').at(-1) ?? '').split(
    ':',
  );
  const folder = findImageFolder(name);
  if (folder !== undefined && image.includes('bitnami')) return `/bitnami/${name}`;
  if (folder !== undefined && /(^|\/)linuxserver\//.test(image)) return '/config';
  // From version 18 on, the image refuses a mount at the earlier place.
  return name === 'postgres' && !(Number.parseInt(tag, 10) < 18) ? '/var/lib/postgresql' : folder;
}
