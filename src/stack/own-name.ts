/** Finds a health check that calls its own service. That name leads only to healthy tasks. Pure. */

import type { ServiceEntry } from './document.ts';

/** What comes before a host. A mere word may be a user or a database, as in `-U postgres`. */
const beforeHost = [
  String.raw`://(?:[^/\s@]*@)?`,
  String.raw`(?:^|\s)(?:-h\s*|--host(?:name)?[=\s])`,
  String.raw`\bhost=`,
  '/dev/tcp/',
  String.raw`\b(?:nc|wget|curl)(?:\s+-[^\su]\S*)*\s+`,
];
const hosts = new RegExp(String.raw`(?:${beforeHost.join('|')})["']?(\w[\w.-]*)(?![\w.-]|://)`, 'g');
/** It bounds the time of the search. */
const testCharsMax = 4_096;

export function ownNameWarnings(key: string, entry: ServiceEntry): string[] {
  const { healthcheck, hostname, container_name: container = key, networks = {}, extra_hosts: extra = [] } = entry;
  if (healthcheck?.disable === true || entry.network_mode === 'host') return [];
  const aliases = Object.values(networks).flatMap((use) => use?.aliases ?? []);
  const local = ['localhost', hostname, ...extra.map((text) => text.split(':')[0])];
  const own = [key, container, ...aliases].filter((name) => !local.includes(name));
  const test = [healthcheck?.test ?? []].flat().join(' ').slice(0, testCharsMax);
  const name = Array.from(test.matchAll(hosts), ([, host = '']) => host).find((host) => own.includes(host));
  if (name === undefined) return [];
  const remedy = hostname === undefined ? `write hostname: ${name}` : `write 127.0.0.1 in place of ${name}`;
  return [`its health check calls "${name}", which leads only to healthy tasks, so none becomes healthy: ${remedy}`];
}
