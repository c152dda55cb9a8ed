/**
 * The daemon's settings, from flags and TSCLUSTER_* variables, checked before anything starts.
 * `src/node/daemon/daemon.ts` exports `runDaemon(options: DaemonOptions): Promise<void>`, which
 * resolves once the daemon has stopped in good order and rejects when it cannot start.
 */

import { hostname as machineName } from 'node:os';
import { ClusterError } from '../lib/errors.ts';
import { setOwn } from '../lib/record.ts';
import { defaultDataDir, defaultSocket } from '../model/api-socket.ts';
import { allowPattern } from '../model/rules/host.ts';
import { runtimePattern } from '../model/rules/host-values.ts';
import type { GenericResource } from '../model/spec.ts';
import { parseAddress, parseBlock } from '../model/values/ip.ts';
import { isNodeName } from '../pki/node-names.ts';

export interface DaemonOptions {
  readonly dataDir: string;
  /** Path of the API's unix socket. */
  readonly socket: string;
  /** The listen address and port for node-to-node traffic. */
  readonly listenAddr: string;
  /** The address advertised to other nodes; empty = detected. */
  readonly advertiseAddr: string;
  /** The listen address of the remote TLS API; undefined = disabled. */
  readonly apiAddr: string | undefined;
  /** Additional names and addresses for the remote API's certificate. */
  readonly apiNames: readonly string[];
  /** The listen address for `/metrics`; undefined = disabled. */
  readonly metricsAddr: string | undefined;
  /** Path of containerd's socket. */
  readonly containerd: string;
  readonly containerdNamespace: string;
  readonly registryMirrors: readonly string[];
  readonly insecureRegistries: readonly string[];
  /** Undefined = overlayfs where it works, else native. */
  readonly snapshotter: string | undefined;
  /** Programs or shims by name, besides runc. */
  readonly runtimes: Readonly<Record<string, string>>;
  readonly hostname: string;
  /** Undefined = the runtime's default. */
  readonly cgroupParent: string | undefined;
  readonly labels: Readonly<Record<string, string>>;
  /** What tasks may reserve besides CPU and memory. */
  readonly genericResources: readonly GenericResource[];
  /** The extra host access that tasks may request. */
  readonly allows: readonly string[];
  /** `all`: the host may route between its own networks. */
  readonly forwarding: string;
  /** Overrides the kernel's boot id, for hosts that share a kernel, as in tests. */
  readonly bootId: string | undefined;
  /** Parts whose debug lines are logged. */
  readonly trace: readonly string[];
}

export interface DaemonFlag {
  /** As given on the command line. */
  readonly flag: string;
  readonly value: string;
  readonly variable: string;
  readonly fallback: string;
  readonly help: string;
  readonly repeatable?: true;
}

/** The flag of every setting, with its variable, its default and its help text. */
export const daemonFlags = {
  dataDir: flag('--data-dir <dir>', 'TSCLUSTER_DATA_DIR', defaultDataDir, 'Directory for the data of this node'),
  socket: flag('--socket <path>', 'TSCLUSTER_SOCKET', defaultSocket, 'Unix socket that the API listens on'),
  listenAddr: flag(
    '--listen-addr <addr>',
    'TSCLUSTER_LISTEN_ADDR',
    '0.0.0.0:2377',
    'Address to listen on for other nodes (ip[:port])',
  ),
  advertiseAddr: flag(
    '--advertise-addr <addr>',
    'TSCLUSTER_ADVERTISE_ADDR',
    '',
    'Address at which other nodes reach this one (ip|interface[:port])',
  ),
  apiAddr: flag(
    '--api-addr <addr>',
    'TSCLUSTER_API_ADDR',
    '',
    'Address to listen on for API clients on other machines, over TLS (ip[:port]; see "tscluster access create")',
  ),
  apiNames: flag(
    '--api-name <host>',
    'TSCLUSTER_API_NAMES',
    '',
    'Another name or address by which clients reach --api-addr (DNS, NAT)',
    true,
  ),
  metricsAddr: flag(
    '--metrics-addr <addr>',
    'TSCLUSTER_METRICS_ADDR',
    '',
    'Address to serve Prometheus metrics on, without authentication (ip[:port], port 9323 by default)',
  ),
  containerd: flag(
    '--containerd <path>',
    'TSCLUSTER_CONTAINERD',
    '/run/containerd/containerd.sock',
    "containerd's socket",
  ),
  containerdNamespace: flag(
    '--containerd-namespace <name>',
    'TSCLUSTER_CONTAINERD_NAMESPACE',
    'tscluster',
    'Namespace in containerd',
  ),
  registryMirrors: flag(
    '--registry-mirror <url>',
    'TSCLUSTER_REGISTRY_MIRRORS',
    '',
    'Registry mirror to try first',
    true,
  ),
  insecureRegistries: flag(
    '--insecure-registry <host>',
    'TSCLUSTER_INSECURE_REGISTRIES',
    '',
    'Registry that may use plain HTTP or any certificate (host[:port], or a network like 10.0.0.0/8)',
    true,
  ),
  snapshotter: flag(
    '--snapshotter <name>',
    'TSCLUSTER_SNAPSHOTTER',
    '',
    'containerd snapshotter (default: overlayfs where it works, else native)',
  ),
  runtimes: flag(
    '--runtime <name[=program]>',
    'TSCLUSTER_RUNTIMES',
    '',
    'OCI runtime that services may name: a program (crun) or a shim (gvisor=io.containerd.runsc.v1)',
    true,
  ),
  hostname: flag('--hostname <name>', 'TSCLUSTER_HOSTNAME', '', "Name of this node (default: the machine's)"),
  cgroupParent: flag('--cgroup-parent <path>', 'TSCLUSTER_CGROUP_PARENT', '', 'Parent control group of the containers'),
  labels: flag('--label <key=value>', 'TSCLUSTER_LABELS', '', 'Engine label of this node', true),
  genericResources: flag(
    '--node-generic-resource <kind=value>',
    'TSCLUSTER_NODE_GENERIC_RESOURCES',
    '',
    'User-defined resource of this node (SSD=3, or GPU=UUID1 once for each device)',
    true,
  ),
  allows: flag(
    '--allow <what>',
    'TSCLUSTER_ALLOW',
    '',
    'Host access that services may request: device (or device=/dev/dri), gpu, privileged, pid, ipc',
    true,
  ),
  forwarding: flag(
    '--forwarding <what>',
    'TSCLUSTER_FORWARDING',
    'containers',
    'What a host that was no router forwards: the packets of containers, or all',
  ),
  bootId: flag(
    '--boot-id <id>',
    'TSCLUSTER_BOOT_ID',
    '',
    "Identifies this boot of the host (default: the kernel's id)",
  ),
  trace: flag('--trace <parts>', 'TSCLUSTER_TRACE', '', "Parts to log in detail, e.g. raft,dispatcher, or 'all'", true),
} as const satisfies Record<keyof DaemonOptions, DaemonFlag>;

function flag(text: string, variable: string, fallback: string, help: string, repeatable?: true): DaemonFlag {
  const [name = '', value = ''] = text.split(' ');
  return { flag: name, value, variable, fallback, help, ...(repeatable === true ? { repeatable } : {}) };
}

/**
 * The values of flags by setting. A repeatable flag has several values, and a flag that was not
 * given has none.
 */
export type DaemonFlagValues = Readonly<Partial<Record<keyof DaemonOptions, string | readonly string[]>>>;
type Environment = Readonly<Record<string, string | undefined>>;

/**
 * Reads and checks the daemon's settings. Flags win over variables, variables over defaults; lists
 * in variables are separated by commas.
 */
export function parseDaemonOptions(flags: DaemonFlagValues, env: Environment): DaemonOptions {
  const one = (key: keyof DaemonOptions) => {
    const given = flags[key];
    return typeof given === 'string' ? given : env[daemonFlags[key].variable] || daemonFlags[key].fallback;
  };
  const many = (key: keyof DaemonOptions) => {
    const given = flags[key];
    const text = env[daemonFlags[key].variable] ?? '';
    const list = given === undefined ? text.split(',') : [given].flat();
    return list.map((entry) => entry.trim()).filter((entry) => entry !== '');
  };
  return {
    dataDir: absolute('dataDir', one('dataDir')),
    socket: checkSocket(absolute('socket', one('socket'))),
    listenAddr: hostAndPort('listenAddr', one('listenAddr'), 2377),
    advertiseAddr: one('advertiseAddr'),
    apiAddr: one('apiAddr') === '' ? undefined : hostAndPort('apiAddr', one('apiAddr'), 2376),
    metricsAddr: one('metricsAddr') === '' ? undefined : hostAndPort('metricsAddr', one('metricsAddr'), 9323),
    apiNames: many('apiNames').map(apiName),
    containerd: absolute('containerd', one('containerd').replace(/^unix:\/\//, '')),
    containerdNamespace: matching(
      'containerdNamespace',
      one('containerdNamespace'),
      /^[A-Za-z0-9]+(?:[-_.][A-Za-z0-9]+)*$/,
    ),
    registryMirrors: many('registryMirrors').map(mirror),
    insecureRegistries: many('insecureRegistries').map(insecureRegistry),
    snapshotter: matching('snapshotter', one('snapshotter'), /^[A-Za-z0-9._-]*$/) || undefined,
    runtimes: Object.fromEntries(many('runtimes').map(runtime)),
    hostname: matching('hostname', one('hostname') || machineName(), /^[A-Za-z0-9]([A-Za-z0-9._-]{0,61}[A-Za-z0-9])?$/),
    cgroupParent: matching('cgroupParent', one('cgroupParent'), /^[^\s\0]*$/) || undefined,
    labels: labels(many('labels')),
    genericResources: genericResources(many('genericResources')),
    allows: many('allows')
      .flatMap((entry) => entry.split(','))
      .map((word) =>
        matching('allows', word.trim(), allowPattern, 'device, device=/dev/NAME, gpu, privileged, pid or ipc'),
      ),
    forwarding: matching('forwarding', one('forwarding'), /^(containers|all)$/, 'containers or all'),
    bootId: matching('bootId', one('bootId'), /^[A-Za-z0-9-]*$/) || undefined,
    trace: many('trace')
      .flatMap((entry) => entry.split(','))
      .map((part) => part.trim())
      .filter((part) => part !== ''),
  };
}

function refuse(key: keyof DaemonOptions, value: string, reason: string): ClusterError {
  const { flag: name, variable } = daemonFlags[key];
  return new ClusterError('invalid', `invalid argument "${value}" for ${name} (or ${variable}): ${reason}`);
}

function absolute(key: keyof DaemonOptions, path: string): string {
  if (!path.startsWith('/') || path.includes('\0')) throw refuse(key, path, 'must be an absolute path');
  return path === '/' ? path : path.replace(/\/+$/, '');
}

/** The kernel's limit for the path of a unix socket. */
const socketPathMax = 107;

function checkSocket(path: string): string {
  if (Buffer.byteLength(path) > socketPathMax)
    throw refuse('socket', path, `longer than ${socketPathMax} bytes, the limit for sockets`);
  return path;
}

function matching(key: keyof DaemonOptions, value: string, pattern: RegExp, valid?: string): string {
  if (!pattern.test(value)) throw refuse(key, value, `not a valid value${valid === undefined ? '' : `: use ${valid}`}`);
  return value;
}

function hostAndPort(key: 'listenAddr' | 'apiAddr' | 'metricsAddr', text: string, defaultPort: number): string {
  const match = /^(\[[0-9A-Fa-f:.]+\]|[0-9A-Za-z_.-]+)(?::(\d+))?$/.exec(text);
  const port = Number(match?.[2] ?? defaultPort);
  if (match === null || port < 1 || port > 65_535) throw refuse(key, text, 'must be ip[:port]');
  return `${match[1]}:${port}`;
}

/**
 * Validates a name for the API certificate. A name that node certificates contain is rejected,
 * because any node could then impersonate the API.
 */
function apiName(host: string): string {
  if (isNodeName(host)) throw refuse('apiNames', host, 'the certificates of nodes contain this name');
  return parseAddress(host) === undefined ? matching('apiNames', host, /^(?=.*[A-Za-z])[\w-]+(\.[\w-]+)*$/) : host;
}

function runtime(text: string): readonly [string, string] {
  const [, name = '', target = name] = /^([^=]+)(?:=([\w.-]+|\/[^\s\0]+))?$/.exec(text) ?? [];
  if (!runtimePattern.test(name)) throw refuse('runtimes', text, 'must be name, name=program or name=shim');
  return [name, target];
}

function mirror(url: string): string {
  const text = url.includes('://') ? url : `https://${url}`;
  if (!/^https?:\/\/[^/\s]+(\/\S*)?$/.test(text)) throw refuse('registryMirrors', url, 'must be http(s)://host[:port]');
  return text.replace(/\/+$/, '');
}

const registryForm = 'must be host[:port], or a network like 10.0.0.0/8';

/** Parses an insecure registry. As in dockerd, a leading `http://` or `https://` is ignored. */
function insecureRegistry(text: string): string {
  const host = text.replace(/^https?:\/\/|\/$/gi, '');
  if (/^[^/\s]+(\/\d+)?$/.test(host)) return host;
  throw refuse('insecureRegistries', text, registryForm);
}

/**
 * Lists warnings of values that have no effect. Such values are not refused, because a node that
 * has saved one must still start.
 */
export function optionWarnings({ insecureRegistries }: DaemonOptions): readonly string[] {
  const isHost = (text: string) => /^[^/@*?#\\]+$/.test(text) && URL.canParse(`https://${text}`);
  return insecureRegistries
    .filter((text) => !isHost(text) && parseBlock(text) === undefined)
    .map((text) => `--insecure-registry ${JSON.stringify(text)} has no effect: it ${registryForm}`);
}

function labels(pairs: readonly string[]): Record<string, string> {
  const result: Record<string, string> = {};
  for (const pair of pairs) {
    const at = pair.indexOf('=');
    if (at < 1) throw refuse('labels', pair, 'must be key=value');
    setOwn(result, pair.slice(0, at), pair.slice(at + 1));
  }
  return result;
}

const genericKindsMax = 1_000;

/**
 * Parses the node's generic resources. `kind=number` is a discrete resource, any other value a
 * named one. A kind cannot be both.
 */
function genericResources(pairs: readonly string[]): readonly GenericResource[] {
  const seen = new Map<string, 'counted' | 'named'>();
  if (pairs.length > genericKindsMax)
    throw refuse('genericResources', String(pairs.length), `more than ${genericKindsMax} resources`);
  return [...new Set(pairs)].map((pair) => {
    const match = /^([A-Za-z0-9][\w.-]{0,62})=([\w./:-]{1,128})$/.exec(pair);
    const [, Kind = '', Value = ''] = match ?? [];
    if (match === null) throw refuse('genericResources', pair, 'must be kind=count or kind=name');
    const kind = /^\d+$/.test(Value) ? 'counted' : 'named';
    const before = seen.get(Kind);
    if (before !== undefined && (before === 'counted' || kind === 'counted'))
      throw refuse('genericResources', pair, `${Kind} is given twice`);
    seen.set(Kind, kind);
    if (kind === 'named') return { NamedResourceSpec: { Kind, Value } };
    if (!Number.isSafeInteger(Number(Value)) || Number(Value) < 1)
      throw refuse('genericResources', pair, 'the count must be at least 1');
    return { DiscreteResourceSpec: { Kind, Value: Number(Value) } };
  });
}
