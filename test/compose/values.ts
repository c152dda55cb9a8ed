/**
 * Writes the values of a project in one spelling, for both readers. It leaves out no key that has a
 * value, and uses none of the product's parsers, which would hide their own faults.
 */
import { posix } from 'node:path';
import { isRecord } from '../../src/lib/record.ts';

/** By the dotted path. A list is one value. */
export type Values = ReadonlyMap<string, unknown>;

export function listValues({ name, services, networks, volumes, secrets, configs }): Values {
  const withNames = (entries = {}) => mapValues(entries, (entry, key) => ({ name: `${name}_${key}`, ...entry }));
  const project = {
    name,
    services: mapValues(services ?? {}, respellService),
    networks: withNames({ default: {}, ...networks }),
    ...mapValues({ volumes, secrets, configs }, withNames),
  };
  const values = new Map(flatten(respell(project, ''), ''));
  // A key such as `mem_limit` stays beside `deploy` only if the two differ.
  for (const [path, value] of values) {
    const inDeploy = path.replace('.beside.', '.deploy.');
    if (inDeploy === path || (values.get(inDeploy) ?? value) !== value) continue;
    values.set(inDeploy, value).delete(path);
  }
  return values;
}

function mapValues(mapping: object, change: (value, key: string) => unknown) {
  return Object.fromEntries(Object.entries(mapping).map(([key, value]) => [key, change(value, key)]));
}

function* flatten(value: unknown, path: string): Iterable<[string, unknown]> {
  if (!isRecord(value)) yield [path, value];
  else for (const [key, inner] of Object.entries(value)) yield* flatten(inner, path ? `${path}.${key}` : key);
}

/** In these mappings the user chooses the keys, and an empty value counts. */
const freeMapping = /\.(environment|labels|args|sysctls|driver_opts|options|ssh)\.[^/]+$/;
const sortedList = /\.(ports|volumes|secrets|configs|extra_hosts|tmpfs|devices|config)$/;

/** Turns single values into texts, and drops what means the same as no value. */
function respell(value: unknown, path: string): unknown {
  if (freeMapping.test(path)) return value === null ? null : String(value);
  if (/\.(command|entrypoint)$/.test(path)) return value ?? undefined;
  if (Array.isArray(value)) {
    const items = value.map((item) => respell(item, `${path}/`) ?? '');
    if (sortedList.test(path)) items.sort((a, b) => JSON.stringify(a).localeCompare(JSON.stringify(b)));
    return items.length === 0 ? undefined : items;
  }
  if (isRecord(value)) {
    const entries = Object.keys(value)
      .sort()
      .map((key) => [key, respell(value[key], `${path}.${key}`)]);
    const kept = entries.filter(([, inner]) => inner !== undefined);
    return kept.length === 0 ? undefined : Object.fromEntries(kept);
  }
  if (value === undefined || value === null || value === '' || String(value) === 'false') return undefined;
  if (/\.(memory|shm_size|size)$/.test(path)) return readSize(String(value));
  if (/\.(delay|monitor|window|interval|timeout|\w+_period|start_interval)$/.test(path))
    return readSeconds(String(value));
  return String(value);
}

function readSize(text: string): number | undefined {
  const [, number, unit] = /^(.*?)([kmg]?)b?$/.exec(text.toLowerCase());
  return text === '-1' ? undefined : Number(number) * 1024 ** ['', 'k', 'm', 'g'].indexOf(unit);
}

function readSeconds(text: string): number {
  const [, minutes = 0, seconds = 0] = /^(?:(\d+)m)?(?:(\d+)s)?$/.exec(text);
  return Number(minutes) * 60 + Number(seconds);
}

/** Fills in the defaults that only one reader prints. */
function respellService({
  profiles: _,
  label_file: __,
  scale,
  cpus,
  mem_limit,
  mem_reservation,
  pids_limit,
  ...service
}) {
  const { deploy = {}, networks, network_mode: mode, ports = [], volumes = [], devices = [], build, gpus } = service;
  const { reservations } = deploy.resources ?? {};
  const resources = {
    ...deploy.resources,
    reservations: { ...reservations, devices: reservations?.devices?.map(respellGpu) },
  };
  const limits = { cpus, memory: mem_limit, pids: pids_limit > 0 ? pids_limit : undefined };
  const joined = Object.keys(networks ?? {}).length > 0 ? networks : mode ? {} : { default: null };
  return {
    ...service,
    exists: true,
    build: build && respellBuild(build),
    configs: service.configs?.map((use) => respellFileUse(use, '/')),
    depends_on: respellDependencies(service),
    deploy: { ...deploy, resources },
    beside: { replicas: scale, resources: { limits, reservations: { memory: mem_reservation } } },
    devices: devices.map(respellDevice),
    extra_hosts: service.extra_hosts?.map(respellHost),
    gpus: gpus === 'all' ? [{ count: -1 }] : gpus?.map(respellGpu),
    networks: mapValues(joined, (use) => ({ ...use, isJoined: true })),
    ports: ports.map((port) => ({ mode: 'ingress', protocol: 'tcp', ...port })),
    secrets: service.secrets?.map((use) => respellFileUse(use, '/run/secrets')),
    volumes: volumes.map(respellMount),
  };
}

function respellBuild(build) {
  return {
    ...(build.dockerfile_inline === undefined && { dockerfile: 'Dockerfile' }),
    ...build,
    extra_hosts: [...new Set(build.extra_hosts?.map(respellHost))],
    no_cache_filter: [build.no_cache_filter ?? []].flat(),
    secrets: [...new Set(build.secrets?.map((use) => `${use.source ?? use} at ${use.target ?? use.source ?? use}`))],
    ssh: Array.isArray(build.ssh) ? Object.fromEntries(build.ssh.map(splitKey)) : build.ssh,
  };
}

function splitKey(text: string): [string, string | null] {
  const [id, path = null] = text.split(/: |=/);
  return [id, path];
}

/** Compose prints a list with conditions, and adds the services of `links`. */
function respellDependencies({ depends_on: needed = {}, links = [] }) {
  const names = [...links.map((link) => link.split(':')[0]), ...(Array.isArray(needed) ? needed : [])];
  const plain = Object.fromEntries(names.map((name) => [name, { condition: 'service_started' }]));
  return mapValues({ ...plain, ...(!Array.isArray(needed) && needed) }, ({ condition, required }) => ({
    condition,
    isOptional: required === false,
  }));
}

function respellFileUse({ source, target = source, mode, ...rest }, folder: string) {
  const number = typeof mode === 'string' ? Number.parseInt(mode, 8) : mode;
  return { ...rest, source, target: posix.resolve(folder, target), mode: number };
}

function respellDevice(device): string {
  const parts = typeof device === 'string' ? device.split(':') : [device.source, device.target, device.permissions];
  return [parts[0], parts[1] || parts[0], parts[2] || 'rwm'].join(':');
}

function respellHost(line: string): string {
  return line.replace(/[:=]/, '=').replace(/[[\]]/g, '');
}

function respellGpu({ count, ...rest }) {
  return { ...rest, count: count === 'all' ? -1 : count };
}

/** Compose prints `create_host_path` only if it is false. `selinux` is not supported. */
function respellMount({ target, bind: { create_host_path: creates, selinux: _, ...bind } = {}, ...rest }) {
  return { ...rest, target: posix.resolve(target), bind: { ...bind, mustExist: creates === false } };
}
