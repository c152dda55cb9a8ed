/**
 * An OCI runtime spec with Docker's defaults, from a task that passed `taskRules`, its image and
 * what the node prepared for it. Pure.
 */
import { posix } from 'node:path';
import { defined, nonEmpty } from '../../../lib/defined.ts';
import { invalid } from '../../../lib/errors.ts';
import type { AssignedTask } from '../../../model/messages/assignment.ts';
import type { HostAccess } from '../../../model/rules/host.ts';
import type { ContainerSpec, GenericResource, Ulimit } from '../../../model/spec.ts';
import { withoutNull } from '../../../model/values/parse.ts';
import { expandTemplate, type TemplateContext } from '../../../model/values/template.ts';
import { TemplateBudget } from '../../../model/values/template-budget.ts';
import { chooseCommand } from '../../../tasks/command.ts';
import type { ImageConfig } from '../../registry/manifest.ts';
import { resolveCapabilities } from './capabilities.ts';
import { type HostParts, noParts, type OciDeviceRule } from './host-parts.ts';
import { defaultSeccomp } from './seccomp.ts';
import type { ProcessUser } from './user.ts';

export interface OciMount {
  readonly destination: string;
  readonly type: string;
  readonly source: string;
  readonly options: readonly string[];
}

/** Host properties, read once. */
export interface HostFacts {
  readonly hostname: string;
  /** Node's name of the architecture. */
  readonly arch: string;
  readonly kernel: string;
  readonly capabilities: readonly string[];
  readonly swapAccounting: boolean;
  readonly cgroupV2: boolean;
  /** Open files a container may have unless it asks for another limit. */
  readonly nofile: number;
}

export interface SpecInput {
  /** The runtime is known to be runc. */
  readonly isRunc?: boolean;
  readonly task: AssignedTask;
  readonly image: ImageConfig;
  readonly user: ProcessUser;
  readonly host: HostFacts;
  readonly hostname: string;
  readonly templates: TemplateContext;
  /** The container's network namespace. Undefined: the namespace that containerd is in. */
  readonly netnsPath: string | undefined;
  /** The container uses the host's network, whose settings it must not change. */
  readonly isHostNetwork?: boolean;
  /** What the network driver needs in that namespace. */
  readonly networkSysctls?: Readonly<Record<string, string>> | undefined;
  readonly cgroupsPath: string;
  /** Volumes, binds, secrets, configs, /etc files. */
  readonly mounts: readonly OciMount[];
  /** Undefined if this host has no AppArmor. */
  readonly appArmorProfile?: string | undefined;
  /** Host path of the init program, when asked for. */
  readonly initPath: string | undefined;
  /** Absent: no extra host access. */
  readonly access?: HostAccess;
  readonly parts?: HostParts;
  /** What the task's secrets set, as `NAME=VALUE`. */
  readonly secretVariables?: readonly string[];
}

const defaultPath = 'PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
const initTarget = '/sbin/docker-init';
const cpuPeriodUs = 100_000;
const nanosPerCpu = 1e9;

export const maskedPaths: readonly string[] = [
  '/proc/acpi',
  '/proc/asound',
  '/proc/interrupts',
  '/proc/kcore',
  '/proc/keys',
  '/proc/latency_stats',
  '/proc/sched_debug',
  '/proc/scsi',
  '/proc/timer_list',
  '/proc/timer_stats',
  '/sys/devices/virtual/powercap',
  '/sys/firmware',
];
export const readonlyPaths: readonly string[] = [
  '/proc/bus',
  '/proc/fs',
  '/proc/irq',
  '/proc/sys',
  '/proc/sysrq-trigger',
  // Under cgroup v1 this is a tmpfs, which would otherwise be writable.
  '/sys/fs/cgroup',
];

export function containerSpec(input: SpecInput): Record<string, unknown> {
  const { task, host, access, parts = noParts } = input;
  const container = task.spec.ContainerSpec;
  const isPrivileged = access?.isPrivileged === true;
  const capabilities = isPrivileged
    ? host.capabilities
    : resolveCapabilities(container.CapabilityAdd ?? [], container.CapabilityDrop ?? [], host.capabilities);
  const isUnfiltered = container.Privileges?.Seccomp?.Mode === 'unconfined' || access?.unconfined.has('seccomp');
  const seccomp =
    isPrivileged || isUnfiltered
      ? undefined
      : defaultSeccomp({ arch: host.arch, kernel: host.kernel, capabilities, isRunc: input.isRunc });
  return withoutNull({
    ociVersion: '1.0.2',
    process: processOf(input, capabilities),
    root: { path: 'rootfs', readonly: container.ReadOnly ?? false },
    hostname: input.hostname,
    mounts: mountsOf(input),
    ...nonEmpty({ hooks: parts.hooks }),
    linux: {
      ...nonEmpty({ devices: parts.devices }),
      resources: resourcesOf(task, host, parts.rules),
      cgroupsPath: input.cgroupsPath,
      namespaces: namespacesOf(input),
      sysctl: sysctlsOf(container, input),
      maskedPaths: isPrivileged ? [] : maskedPaths,
      readonlyPaths: isPrivileged ? [] : readonlyPaths,
      ...defined({ seccomp }),
    },
  });
}

/** Builds the OCI process spec. Health checks reuse it with other arguments. */
function processOf(input: SpecInput, capabilities: readonly string[]): Record<string, unknown> {
  const { task, image, user, appArmorProfile, access, parts = noParts } = input;
  const container = task.spec.ContainerSpec;
  const args = argumentsOf(container, image);
  return {
    terminal: container.TTY ?? false,
    user: { uid: user.uid, gid: user.gid, additionalGids: [...user.additionalGids, ...parts.gids] },
    args: input.initPath === undefined ? args : [initTarget, '--', ...args],
    env: environmentOf(input),
    cwd: workingDirectoryOf(container, image),
    capabilities: { bounding: capabilities, effective: capabilities, permitted: capabilities },
    rlimits: rlimitsOf(container.Ulimits ?? [], input.host.nofile),
    noNewPrivileges: wantsNoNewPrivileges(container, access),
    oomScoreAdj: container.OomScoreAdj ?? 0,
    ...(wantsAppArmor(container, access) ? defined({ apparmorProfile: appArmorProfile }) : {}),
  };
}

export function wantsNoNewPrivileges(container: ContainerSpec, access: HostAccess | undefined): boolean {
  return container.Privileges?.NoNewPrivileges === true || access?.hasNoNewPrivileges === true;
}

export function wantsAppArmor(container: ContainerSpec, access: HostAccess | undefined): boolean {
  const isUnconfined = access?.isPrivileged === true || access?.unconfined.has('apparmor') === true;
  return !isUnconfined && container.Privileges?.AppArmor?.Mode !== 'disabled';
}

export function argumentsOf(container: ContainerSpec, image: ImageConfig): readonly string[] {
  const { entrypoint, command } = chooseCommand(container, image);
  const given = [...entrypoint, ...command];
  if (given.length === 0) throw invalid('no command specified');
  return given;
}

export function workingDirectoryOf(container: ContainerSpec, image: ImageConfig): string {
  return posix.resolve('/', container.Dir || image.workingDir);
}

export function environmentOf(
  input: Pick<SpecInput, 'task' | 'image' | 'hostname' | 'templates' | 'parts' | 'secretVariables'>,
): readonly string[] {
  const container = input.task.spec.ContainerSpec;
  const budget = new TemplateBudget();
  return mergedEnvironment([
    defaultPath,
    `HOSTNAME=${input.hostname}`,
    ...(container.TTY === true ? ['TERM=xterm'] : []),
    ...input.image.env,
    ...genericEnvironment(input.task.genericResources ?? []),
    ...(input.parts?.env ?? []),
    ...(container.Env ?? []).map((entry) => expandTemplate(entry, input.templates, 'env', budget)),
    ...(input.secretVariables ?? []),
  ]);
}

/** Merges environment variables. A later entry wins, and a bare `K` unsets the variable. */
export function mergedEnvironment(entries: readonly string[]): readonly string[] {
  const variables = new Map<string, string>();
  for (const entry of entries) {
    const equals = entry.indexOf('=');
    if (equals < 0) variables.delete(entry);
    else variables.set(entry.slice(0, equals), entry);
  }
  return [...variables.values()];
}

/**
 * Returns the variables for a task's generic resources, as Docker does:
 * `DOCKER_RESOURCE_GPU=UUID1,UUID2`, or the count.
 */
function genericEnvironment(assigned: readonly GenericResource[]): readonly string[] {
  const values = new Map<string, string[]>();
  for (const { NamedResourceSpec: named, DiscreteResourceSpec: discrete } of assigned) {
    const one = named ?? discrete;
    if (one !== undefined) values.set(one.Kind, [...(values.get(one.Kind) ?? []), String(one.Value)]);
  }
  return [...values].map(([kind, own]) => `DOCKER_RESOURCE_${kind.toUpperCase()}=${own.join(',')}`);
}

/**
 * The mount for a container that shares the host's IPC. Only /dev/shm needs one, because message
 * queues follow the IPC namespace.
 */
const hostMemory: OciMount = {
  destination: '/dev/shm',
  type: 'bind',
  source: '/dev/shm',
  options: ['rbind', 'rprivate', 'rw'],
};

const defaultMounts: readonly OciMount[] = [
  { destination: '/proc', type: 'proc', source: 'proc', options: ['nosuid', 'noexec', 'nodev'] },
  {
    destination: '/dev',
    type: 'tmpfs',
    source: 'tmpfs',
    options: ['nosuid', 'strictatime', 'mode=755', 'size=65536k'],
  },
  {
    destination: '/dev/pts',
    type: 'devpts',
    source: 'devpts',
    options: ['nosuid', 'noexec', 'newinstance', 'ptmxmode=0666', 'mode=0620', 'gid=5'],
  },
  { destination: '/sys', type: 'sysfs', source: 'sysfs', options: ['nosuid', 'noexec', 'nodev', 'ro'] },
  { destination: '/sys/fs/cgroup', type: 'cgroup', source: 'cgroup', options: ['ro', 'nosuid', 'noexec', 'nodev'] },
  { destination: '/dev/mqueue', type: 'mqueue', source: 'mqueue', options: ['nosuid', 'noexec', 'nodev'] },
  {
    destination: '/dev/shm',
    type: 'tmpfs',
    source: 'shm',
    options: ['nosuid', 'noexec', 'nodev', 'mode=1777', 'size=67108864'],
  },
];

function mountsOf(input: SpecInput): readonly OciMount[] {
  const init: readonly OciMount[] =
    input.initPath === undefined
      ? []
      : [{ destination: initTarget, type: 'bind', source: input.initPath, options: ['bind', 'ro'] }];
  const ipc = input.access?.hasHostIpc === true ? [hostMemory] : [];
  const given = [...input.mounts, ...(input.parts?.mounts ?? [])];
  const own = [
    ...ipc.filter(({ destination }) => !given.some((one) => one.destination === destination)),
    ...given,
    ...init,
  ];
  const taken = new Set(own.map((mount) => mount.destination));
  const depth = (mount: OciMount) => mount.destination.split('/').filter((part) => part !== '').length;
  // Parents first, or a mount would hide the ones below it.
  const sorted = own.toSorted((a, b) => depth(a) - depth(b));
  const basic = defaultMounts.filter((mount) => !taken.has(mount.destination));
  return [...(input.access?.isPrivileged === true ? basic.map(writable) : basic), ...sorted];
}

/** Makes a mount writable, because privileged containers may write to /sys and the cgroups. */
function writable(mount: OciMount): OciMount {
  return { ...mount, options: mount.options.filter((option) => option !== 'ro') };
}

function namespacesOf(input: SpecInput): readonly Record<string, string>[] {
  const { access } = input;
  const types = ['mount', 'uts', 'pid', 'ipc', ...(input.host.cgroupV2 ? ['cgroup'] : [])];
  const shared = [...(access?.hasHostPid === true ? ['pid'] : []), ...(access?.hasHostIpc === true ? ['ipc'] : [])];
  const own = types.filter((type) => !shared.includes(type)).map((type) => ({ type }));
  return input.netnsPath === undefined ? own : [...own, { type: 'network', path: input.netnsPath }];
}

const ownNetworkSysctls = {
  'net.ipv4.ip_unprivileged_port_start': '0',
  'net.ipv4.ping_group_range': '0 2147483647',
  // A peer on a dead host closes nothing, and keeps its locks. The keepalive settings end its idle
  // connection after about two minutes, where Linux would take two hours.
  'net.ipv4.tcp_keepalive_time': '60',
  'net.ipv4.tcp_keepalive_intvl': '10',
  'net.ipv4.tcp_keepalive_probes': '6',
  // This does the same for a connection with unacknowledged data, which sends no keepalive, and for
  // which Linux would take 15 minutes.
  'net.ipv4.tcp_retries2': '8',
};

function sysctlsOf(
  container: ContainerSpec,
  { netnsPath, isHostNetwork, networkSysctls }: SpecInput,
): Readonly<Record<string, string>> {
  const isHost = netnsPath === undefined || isHostNetwork === true;
  const own = container.Sysctls ?? {};
  // A default is left out if the task sets it in either spelling. A name may be written with
  // slashes, and the runtime sets two spellings in any order.
  const taken = new Set(Object.keys(own).map((name) => name.replaceAll('/', '.')));
  const defaults = isHost ? [] : Object.entries(ownNetworkSysctls).filter(([name]) => !taken.has(name));
  return { ...Object.fromEntries(defaults), ...networkSysctls, ...own };
}

const deviceRules = [
  { allow: false, access: 'rwm' },
  { allow: true, type: 'c', major: 5, minor: 1, access: 'rwm' },
];

function resourcesOf(task: AssignedTask, host: HostFacts, rules: readonly OciDeviceRule[]): Record<string, unknown> {
  const limits = task.spec.Resources?.Limits;
  const reservation = task.spec.Resources?.Reservations?.MemoryBytes ?? 0;
  const memory = limits?.MemoryBytes ?? 0;
  const cpus = limits?.NanoCPUs ?? 0;
  const pids = limits?.Pids ?? 0;
  const swap = host.swapAccounting && memory > 0 ? { swap: memory * 2 } : {};
  return {
    // The deny-all rule comes first.
    devices: [...deviceRules, ...rules],
    ...(memory > 0 || reservation > 0
      ? {
          memory: {
            ...(memory > 0 ? { limit: memory, ...swap } : {}),
            ...(reservation > 0 ? { reservation } : {}),
          },
        }
      : {}),
    ...(cpus > 0 ? { cpu: { quota: Math.round((cpus * cpuPeriodUs) / nanosPerCpu), period: cpuPeriodUs } } : {}),
    ...(pids > 0 ? { pids: { limit: pids } } : {}),
  };
}

/** What JavaScript makes of RLIM_INFINITY, which is 2^64 − 1. */
const unlimited = 2 ** 64;

/**
 * Encodes a spec, or its process, as the runtime reads it. Writes RLIM_INFINITY exactly, because
 * only that is unlimited: glibc takes any other value as the size of each thread's stack. Inside
 * strings, quotes are escaped, so a user's text cannot match.
 */
export function encodeSpec(spec: unknown): Buffer {
  const rounded = new RegExp(`("(?:soft|hard)":)${unlimited}`, 'g');
  return Buffer.from(JSON.stringify(spec).replace(rounded, (_, key: string) => `${key}${2n ** 64n - 1n}`));
}

function rlimitsOf(ulimits: readonly Ulimit[], nofile: number): readonly Record<string, unknown>[] {
  const given = ulimits.map((ulimit) => {
    const type = `RLIMIT_${ulimit.Name.toUpperCase()}`;
    // The kernel refuses an unlimited number of open files.
    const most = type === 'RLIMIT_NOFILE' ? nofile : unlimited;
    const value = (number: number) => (number < 0 ? most : number);
    return { type, soft: value(ulimit.Soft), hard: value(ulimit.Hard) };
  });
  if (given.some((limit) => limit.type === 'RLIMIT_NOFILE')) return given;
  // containerd's own limit is often unlimited, which makes programs that close every descriptor
  // crawl.
  return [{ type: 'RLIMIT_NOFILE', soft: nofile, hard: nofile }, ...given];
}
