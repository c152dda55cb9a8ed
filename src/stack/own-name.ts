/**
 * Finds a health check that calls its own service. That name leads only to healthy tasks, unless it
 * is the task's hostname. Pure.
 */

import { networkUses, otherNames } from './attachments.ts';
import type { ServiceEntry, StackFile } from './file/document.ts';

/**
 * The patterns that come before a host's name in a command. A mere word is not enough, since it may
 * be a user or a database, as in `-U postgres`.
 */
const beforeHost = [
  String.raw`://(?:[^/\s@]*@)?`,
  String.raw`(?:^|\s)(?:-h\s*|--host(?:name)?[=\s])`,
  String.raw`\bhost=`,
  '/dev/tcp/',
  String.raw`\b(?:nc|wget|curl)(?:\s+-[^\su]\S*)*\s+`,
];
const hosts = new RegExp(String.raw`(?:${beforeHost.join('|')})["']?(\w[\w.-]*)(?![\w.-]|://)`, 'g');
/** How much of a health check is searched, which bounds the time of the search. */
const testCharsMax = 4_096;
const hostnameCharsMax = 64;

/** Chooses the written hostname, or else the name by which the health check calls its own task. */
export function chooseHostname(key: string, entry: ServiceEntry, file: StackFile): string | undefined {
  return (
    entry.hostname ||
    (findOwnNames(key, entry, file).find(({ length }) => length <= hostnameCharsMax) ?? entry.hostname)
  );
}

export function ownNameWarnings(key: string, entry: ServiceEntry, file: StackFile): string[] {
  const hostname = chooseHostname(key, entry, file);
  const name = findOwnNames(key, entry, file).find((one) => one !== hostname);
  if (name === undefined) return [];
  return [
    `its health check calls "${name}", which leads only to healthy tasks, so none becomes healthy: write 127.0.0.1 in place of ${name}`,
  ];
}

function findOwnNames(key: string, entry: ServiceEntry, file: StackFile): string[] {
  const { healthcheck, extra_hosts: extra = [] } = entry;
  if (healthcheck === undefined || healthcheck.disable === true) return [];
  const own = Object.entries(networkUses(entry, file)).flatMap(([network, use]) => [
    key,
    ...(use?.aliases ?? []),
    ...(otherNames(file).given.get(`${network} ${key}`) ?? []),
  ]);
  const local = ['localhost', ...extra.map((text) => text.split(':')[0])];
  const called = Array.from(expandTest(entry).matchAll(hosts), ([, host = '']) => host);
  return called.filter((host) => own.includes(host) && !local.includes(host));
}

/** Fills in the service's variables, as the container's shell will. */
function expandTest({ healthcheck, environment = {} }: ServiceEntry): string {
  const cut = (text: string) => text.slice(0, testCharsMax);
  const test = cut([healthcheck?.test ?? []].flat().join(' '));
  const filled = test.replace(/\$(?:(\w+)|\{(\w+)(?::?-([^}]*))?\})/g, (written, plain, braced, fallback) => {
    const name: string = plain ?? braced;
    return cut((Object.hasOwn(environment, name) && environment[name]) || (fallback ?? written));
  });
  return cut(filled);
}
