/**
 * Expands short syntax to long syntax, and makes paths absolute. It adds and drops nothing that a
 * merge could notice: that is left to `normalize.ts`. The data has passed `check.ts`.
 */

import { defined } from '../../lib/defined.ts';
import { invalid } from '../../lib/errors.ts';
import { asList, isRecord } from '../../lib/record.ts';
import { propagations } from '../../model/rules/mount.ts';
import { startConditions } from '../../model/services/labels.ts';
import { allAddresses, type FullPort, isAllAddresses, parseShortPort, splitOnce, splitShortPort } from '../ports.ts';
import type { Budget } from './budget.ts';
import type {
  Data,
  EnvFile,
  Environment,
  FileUse,
  NetworkUse,
  Pairs,
  PortEntry,
  VolumeUse,
  WrittenFile,
} from './document.ts';
import type { Path, Refuse } from './location.ts';
import { at, attempt, PathError } from './location.ts';
import { parseBytes, splitWords } from './values.ts';

/** Makes paths of the file absolute; `~` is the user's home. */
export type PathResolver = (path: string) => string;

export function expand(data: Data, paths: PathResolver, budget: Budget, refuse: Refuse): WrittenFile {
  const section = <T>(key: string, read: (value: Data, name: string) => T): Record<string, T> => {
    const entries = isRecord(data[key]) ? Object.entries(data[key]) : [];
    return Object.fromEntries(entries.map(([name, value]) => [name, read(isRecord(value) ? value : {}, name)]));
  };
  const named = (key: string, read = (value: Data) => value) =>
    section(key, (value, name) => at([key, name], () => read(topLevel(value))));
  return {
    services: section('services', (value, name) =>
      expandService(value, { path: ['services', name], paths, budget, refuse }),
    ),
    networks: named('networks', withIpam),
    volumes: named('volumes'),
    secrets: named('secrets', (value) => withFile(value, paths)),
    configs: named('configs', (value) => withFile(value, paths)),
  };
}

/**
 * Expands a top-level network, volume, secret or config. `external: {name: x}` is the old
 * spelling of `external: true` and `name: x`.
 */
function topLevel(value: Data): Data {
  const { external, labels, driver_opts: options, ...rest } = value;
  const nested = isRecord(external) ? external['name'] : undefined;
  if (isRecord(external) && typeof nested === 'string' && rest['name'] !== undefined) {
    throw new PathError(['external', 'name'], ` and name conflict: only use name`);
  }
  return {
    ...rest,
    ...defined({ name: nested, external: isRecord(external) || external }),
    ...(labels === undefined ? {} : { labels: pairs(labels) }),
    ...(options === undefined ? {} : { driver_opts: pairs(options) }),
  };
}

function withIpam(value: Data): Data {
  const { ipam } = value;
  return isRecord(ipam) && ipam['options'] !== undefined
    ? { ...value, ipam: { ...ipam, options: pairs(ipam['options']) } }
    : value;
}

function withFile(value: Data, paths: PathResolver): Data {
  return typeof value['file'] === 'string' ? { ...value, file: paths(value['file']) } : value;
}

type Reader = (value: unknown, paths: PathResolver, budget: Budget) => unknown;

const readers: Readonly<Record<string, Reader>> = {
  build,
  command: words,
  entrypoint: words,
  environment,
  env_file: (value, paths) => (typeof value === 'string' ? [value] : asList(value)).map((item) => envFile(item, paths)),
  labels: pairs,
  label_file: (value, paths) => strings(value).map(paths),
  sysctls: pairs,
  dns: strings,
  dns_search: strings,
  tmpfs: strings,
  depends_on: dependencies,
  devices: (value) => asList(value).map(device),
  extends: (value, paths) => {
    if (!isRecord(value)) return { service: value };
    return typeof value['file'] === 'string' ? { ...value, file: paths(value['file']) } : value;
  },
  extra_hosts: extraHosts,
  ports: (value, _paths, budget) =>
    asList(value).flatMap((port, index) => {
      const range = at([String(index)], () => ports(port));
      budget.spend(JSON.stringify(range).length);
      return range;
    }),
  volumes: (value, paths) => asList(value).map((volume, index) => at([String(index)], () => volumeUse(volume, paths))),
  networks: networkUses,
  secrets: (value) => asList(value).map(fileUse),
  configs: (value) => asList(value).map(fileUse),
  healthcheck: (value) =>
    isRecord(value) && value['test'] !== undefined ? { ...value, test: healthTest(value['test']) } : value,
  logging: (value) =>
    isRecord(value) && value['options'] !== undefined ? { ...value, options: pairs(value['options']) } : value,
  deploy: (value) =>
    isRecord(value) && value['labels'] !== undefined ? { ...value, labels: pairs(value['labels']) } : value,
};

interface Reading {
  readonly path: Path;
  readonly paths: PathResolver;
  readonly budget: Budget;
  readonly refuse: Refuse;
}

function expandService(value: Data, { path, paths, budget, refuse }: Reading): Data {
  const entries = Object.entries(value).flatMap(([key, part]) => {
    const read = attempt(refuse, () => at([...path, key], () => readers[key]?.(part, paths, budget) ?? part));
    return read === undefined ? [] : [[key, read]];
  });
  return Object.fromEntries(entries) as Data;
}

/**
 * Expands `build`. Nothing has checked the value yet, so what is wrong stays as it is, for
 * `stack/build.ts` to refuse.
 */
function build(value: unknown, paths: PathResolver): unknown {
  const entry = typeof value === 'string' ? { context: value } : value;
  if (!isRecord(entry)) return value;
  const { context, args, labels, extra_hosts: hosts, additional_contexts: named } = entry;
  const isPath = (text: string) => !/^(\w+:\/\/|git@|service:)/.test(text);
  const isList = (list: unknown) => Array.isArray(list) && !list.some(isRecord);
  const isMapOfTexts = (map: unknown) =>
    isRecord(map) &&
    Object.values(map)
      .flat()
      .every((one) => typeof one === 'string');
  const ssh = isList(entry['ssh']) ? environment(entry['ssh']) : entry['ssh'];
  const contexts = isList(named) ? environment(named) : named;
  const withPath = ([id, key]: [string, unknown]) => [id, typeof key === 'string' && isPath(key) ? paths(key) : key];
  return {
    // As everywhere, a key without a value leaves the earlier value.
    ...Object.fromEntries(Object.entries(entry).filter(([, one]) => one !== null)),
    ...(typeof context === 'string' && isPath(context) && { context: paths(context) }),
    ...(isList(args) && { args: environment(args) }),
    ...((isList(hosts) || isMapOfTexts(hosts)) && { extra_hosts: extraHosts(hosts) }),
    ...(isList(labels) && { labels: pairs(labels) }),
    ...(isRecord(contexts) && { additional_contexts: Object.fromEntries(Object.entries(contexts).map(withPath)) }),
    ...(isRecord(ssh) && { ssh: Object.fromEntries(Object.entries(ssh).map(withPath)) }),
  };
}

function envFile(value: unknown, paths: PathResolver): EnvFile {
  if (!isRecord(value)) return paths(String(value));
  const path = paths(String(value['path']));
  const { required, format = '' } = value;
  if (format !== '' && format !== 'raw')
    throw invalid(`unsupported format "${String(format)}": use raw, or no format for Compose's syntax`);
  if (required !== false && format === '') return path;
  return { path, ...(required === false && { required }), ...(format === 'raw' && { format }) };
}

function dependencies(value: unknown): unknown {
  if (!isRecord(value)) return strings(value);
  return Object.fromEntries(
    Object.entries(value).map(([name, use]) => {
      const { condition, required } = isRecord(use) ? use : {};
      if (condition === undefined || startConditions.some((known) => known === condition))
        return [name, defined({ condition, required })];
      throw new PathError([name, 'condition'], `: "${String(condition)}" is none of ${startConditions.join(', ')}`);
    }),
  );
}

function strings(value: unknown): string[] {
  return typeof value === 'string' ? [value] : asList(value).map(String);
}

/** Writes a device as `SOURCE:TARGET:PERMISSIONS`. */
function device(value: unknown): string {
  if (!isRecord(value)) return String(value);
  const { source, target = source, permissions = 'rwm' } = value;
  return String(source).startsWith('/') ? [source, target, permissions].map(String).join(':') : String(source);
}

function words(value: unknown): unknown {
  return typeof value === 'string' ? splitWords(value, { hasComments: false }) : value;
}

function healthTest(value: unknown): string[] {
  return typeof value === 'string' ? ['CMD-SHELL', value] : asList(value).map(String);
}

/** Reads a mapping, or a list of `k=v`. */
function pairs(value: unknown): Pairs {
  if (isRecord(value))
    return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, item === null ? '' : String(item)]));
  return pairsIn(value, '');
}

function environment(value: unknown): Environment {
  if (isRecord(value))
    return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, item === null ? null : String(item)]));
  return pairsIn(value, null);
}

/** Reads a list of `KEY=value`. A key alone gets the value `missing`. */
function pairsIn<T>(list: unknown, missing: T): Record<string, string | T> {
  const pairs = asList(list).map((item) => splitOnce(String(item), '='));
  return Object.fromEntries(pairs.map(([key, value = missing]) => [key, value]));
}

/** Writes the entries of `extra_hosts` as `host:ip`, with one entry for each address of a host. */
function extraHosts(value: unknown): string[] {
  if (isRecord(value))
    return Object.entries(value)
      .flatMap(([host, addresses]) => [addresses].flat().map((address) => `${host}:${String(address)}`))
      .sort();
  return asList(value).flatMap((item) => {
    const [host = '', addresses] = splitOnce(String(item).replace(/^([^:=]+)=/, '$1:'), ':');
    return addresses?.split(',').map((address) => `${host}:${address}`) ?? host;
  });
}

function ports(value: unknown): PortEntry[] {
  if (!isRecord(value)) return expandShortPort(String(value));
  const { target, published = '', ...rest } = value;
  const range = parseShortPort(published === '' ? String(target) : `${String(published)}:${String(target)}`);
  return range.map((one) => ({ ...portEntry(one), ...rest }));
}

/** Keeps the address 0.0.0.0, which a spec leaves out: it opens a port on purpose. */
function expandShortPort(text: string): PortEntry[] {
  const address = isAllAddresses(splitShortPort(text).hostIp) && { host_ip: allAddresses };
  return parseShortPort(text).map((port) => ({ ...portEntry(port), ...address }));
}

function portEntry(port: FullPort): PortEntry {
  return {
    mode: 'ingress',
    target: port.TargetPort,
    ...defined({ published: port.PublishedPort }),
    protocol: port.Protocol,
    ...defined({ host_ip: port.HostIP }),
  };
}

function networkUses(value: unknown): Record<string, NetworkUse | null> {
  if (!isRecord(value)) return Object.fromEntries(asList(value).map((name) => [String(name), null]));
  return Object.fromEntries(
    Object.entries(value).map(([name, use]) => [
      name,
      isRecord(use) && use['driver_opts'] !== undefined
        ? { ...use, driver_opts: pairs(use['driver_opts']) }
        : (use as NetworkUse | null),
    ]),
  );
}

function fileUse(value: unknown): FileUse {
  if (!isRecord(value)) return { source: String(value) };
  if (typeof value['source'] !== 'string') throw invalid('source is missing');
  return { ...value, source: value['source'] };
}

function volumeUse(value: unknown, paths: PathResolver): VolumeUse {
  if (!isRecord(value)) return shortVolume(String(value), paths);
  const { type, source, target = '', tmpfs, ...rest } = value;
  if (type === 'bind' && (source ?? '') === '') throw invalid('a bind mount needs a source');
  if (type !== 'bind' && 'x-mount' in rest) throw invalid('x-mount is for a path: write "type: bind" beside it');
  if (type !== 'bind' && 'x-backup' in rest)
    throw invalid('x-backup on a mount is for "type: bind": for a volume, write it under the top-level volumes');
  const size = isRecord(tmpfs) && tmpfs['size'] !== undefined ? { size: parseBytes(String(tmpfs['size'])) } : {};
  return {
    ...rest,
    type: String(type),
    target: String(target),
    ...(source === undefined ? {} : { source: type === 'bind' ? paths(String(source)) : String(source) }),
    ...(isRecord(tmpfs) ? { tmpfs: { ...tmpfs, ...size } } : {}),
  };
}

/**
 * Parses `[source:]target[:options]`. Options that Docker ignores, such as `z` and `cached`, are
 * ignored here too.
 */
function shortVolume(text: string, paths: PathResolver): VolumeUse {
  // Parse `C:\data` as one path, although no node runs Windows.
  const drive = /^[A-Za-z]:[\\/][^:]*(?=:\/)/.exec(text)?.[0];
  const parts = drive === undefined ? text.split(':') : [drive, ...text.slice(drive.length + 1).split(':')];
  if (parts.length > 3 || parts.some((part) => part === '') || parts[2]?.startsWith('/') === true) {
    throw invalid(`invalid spec: ${text}: use [source:]target[:options]`);
  }
  if (parts.length === 1) return { type: 'volume', target: text };
  const [source = '', target = '', optionText = ''] = parts;
  const isBind = drive !== undefined || /^[./~]/.test(source);
  const options = optionText.split(',');
  const propagation = propagations.find((mode) => options.includes(mode));
  return {
    type: isBind ? 'bind' : 'volume',
    source: isBind ? paths(source) : source,
    target,
    ...(options.includes('ro') ? { read_only: true } : {}),
    ...(isBind && propagation !== undefined ? { bind: { propagation } } : {}),
    ...(!isBind && options.includes('nocopy') ? { volume: { nocopy: true } } : {}),
  };
}
