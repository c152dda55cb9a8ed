/**
 * Extra host access for a task, such as devices and namespaces. Docker's service spec has no fields
 * for it, so it lives in service labels, which every client preserves. A node grants only the
 * access listed in `daemon --allow`.
 */
import { invalid } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';
import type { Labels } from '../spec.ts';

export const hostLabels = {
  /** `/dev/dri,/dev/ttyUSB0:/dev/tty0:rw,vendor.com/class=name`. */
  devices: 'tscluster.devices',
  /** `c 188:* rwm`, separated by commas. */
  deviceRules: 'tscluster.device-cgroup-rules',
  privileged: 'tscluster.privileged',
  pid: 'tscluster.pid',
  ipc: 'tscluster.ipc',
  securityOptions: 'tscluster.security-opt',
  /** A name that `daemon --runtime` defines. */
  runtime: 'tscluster.runtime',
  /** No access, see `model/lease.ts`. Like the others, it is fixed for the life of a task. */
  exclusive: 'tscluster.exclusive',
} as const;

export interface DeviceUse {
  /** A device, or a folder of devices. */
  readonly host: string;
  /** In the container. */
  readonly path: string;
  /** Any of `r`, `w` and `m`. */
  readonly access: string;
}

export interface DeviceRule {
  readonly type: string;
  /** Absent: all. */
  readonly major?: number;
  readonly minor?: number;
  readonly access: string;
}

/** The CDI device that `--gpus all` means. As in Docker, tasks share it and reserve nothing. */
export const allGpus = 'nvidia.com/gpu=all';

export interface HostAccess {
  readonly devices: readonly DeviceUse[];
  /** CDI device names, e.g. `nvidia.com/gpu=0`. */
  readonly cdiDevices: readonly string[];
  readonly deviceRules: readonly DeviceRule[];
  readonly isPrivileged: boolean;
  readonly hasHostPid: boolean;
  readonly hasHostIpc: boolean;
  readonly unconfined: ReadonlySet<'seccomp' | 'apparmor'>;
  readonly hasNoNewPrivileges: boolean;
  /** Empty: the node's default. */
  readonly runtime: string;
  readonly isExclusive: boolean;
}

/** Errors: `invalid`, for a label that cannot be read. */
export function hostAccess(labels: Labels = {}): HostAccess {
  const text = (name: keyof typeof hostLabels) =>
    Object.hasOwn(labels, hostLabels[name]) ? (labels[hostLabels[name]] ?? '') : '';
  const list = (name: keyof typeof hostLabels) =>
    text(name)
      .split(',')
      .map((part) => part.trim())
      .filter((part) => part !== '');
  const isCdi = (device: string) => !device.startsWith('/');
  const security = list('securityOptions').map(securityOption);
  return {
    devices: list('devices')
      .filter((device) => !isCdi(device))
      .map(deviceUse),
    cdiDevices: list('devices').filter(isCdi).map(cdiName),
    deviceRules: list('deviceRules').map(deviceRule),
    isPrivileged: choice('privileged', text('privileged'), ['true', 'false']) === 'true',
    hasHostPid: choice('pid', text('pid'), ['host', 'private']) === 'host',
    hasHostIpc: choice('ipc', text('ipc'), ['host', 'private', 'shareable']) === 'host',
    unconfined: new Set(security.filter((option) => option !== 'no-new-privileges')),
    hasNoNewPrivileges: security.includes('no-new-privileges'),
    runtime: runtimeName(text('runtime')),
    isExclusive: choice('exclusive', text('exclusive'), ['true', 'false']) === 'true',
  };
}

function choice(name: keyof typeof hostLabels, text: string, values: readonly string[]): string {
  if (text === '' || values.includes(text)) return text;
  throw invalid(`label ${hostLabels[name]}: use ${values.join(' or ')}, not ${quote(text)}`);
}

export const runtimePattern = /^[A-Za-z0-9][\w.-]{0,62}$/;

function runtimeName(text: string): string {
  if (text === '' || runtimePattern.test(text)) return text;
  throw invalid(`invalid runtime name ${quote(text)}: use a name that "daemon --runtime" defines`);
}

const isMode = (text: string) => /^(?!.*(.).*\1)[rwm]{1,3}$/.test(text);

/** Docker's `HOST[:CONTAINER][:rwm]`. */
function deviceUse(text: string): DeviceUse {
  const [host = '', second, third, ...others] = text.split(':');
  const path = second === undefined || isMode(second) ? host : second;
  const access = third ?? (second !== undefined && isMode(second) ? second : 'rwm');
  const isPath = (value: string) => value.startsWith('/dev/') && !value.split('/').includes('..');
  if (others.length === 0 && isPath(host) && path.startsWith('/') && isMode(access)) return { host, path, access };
  throw invalid(`invalid device specification: ${quote(text)}: use /dev/NAME[:PATH][:rwm]`);
}

function cdiName(text: string): string {
  if (/^[\w.-]+\/[\w.-]+=[\w.:-]+$/.test(text)) return text;
  throw invalid(`invalid device specification: ${quote(text)}: use /dev/NAME[:PATH][:rwm] or VENDOR/CLASS=NAME`);
}

function deviceRule(text: string): DeviceRule {
  const [, type, major, minor, access] = /^([abc]) (\d{1,7}|\*):(\d{1,7}|\*) ([rwm]{1,3})$/.exec(text) ?? [];
  if (type === undefined || access === undefined) throw invalid(`invalid device cgroup format ${quote(text)}`);
  return {
    type,
    ...(major === '*' ? {} : { major: Number(major) }),
    ...(minor === '*' ? {} : { minor: Number(minor) }),
    access,
  };
}

export type SecurityOption = 'seccomp' | 'apparmor' | 'no-new-privileges';

/** Parses a value of Docker's `--security-opt`. Errors: `invalid`, also for unsupported options. */
export function securityOption(text: string): SecurityOption {
  if (/^no-new-privileges([:=]true)?$/.test(text)) return 'no-new-privileges';
  const [, kind] = /^(seccomp|apparmor)[:=]unconfined$/.exec(text) ?? [];
  if (kind !== undefined) return kind as SecurityOption;
  throw invalid(
    `invalid security option: ${quote(text)}: use no-new-privileges, seccomp=unconfined or apparmor=unconfined`,
  );
}

/** Whether both label sets request the same host access. */
export function sameHostAccess(a: Labels, b: Labels): boolean {
  return Object.values(hostLabels).every((name) => (a[name] ?? '') === (b[name] ?? ''));
}

/** Valid `--allow` values. `device` grants all devices, `device=/dev/dri` only that path. */
export const allowPattern = /^(device(=\/dev\/[^\s,]+)?|gpu|privileged|pid|ipc)$/;

/** The `--allow` values that the node lacks for this access. */
export function missingGrants(access: HostAccess, allowed: readonly string[] = []): readonly string[] {
  const has = (word: string) => allowed.includes(word);
  const hasDevice = (path: string) =>
    has('device') || allowed.some((word) => `device=${path}/`.startsWith(word.endsWith('/') ? word : `${word}/`));
  const isGpu = (name: string) => /\/gpu=/.test(name) && has('gpu');
  return [
    ...(access.isPrivileged && !has('privileged') ? ['privileged'] : []),
    ...(access.hasHostPid && !has('pid') ? ['pid'] : []),
    ...(access.hasHostIpc && !has('ipc') ? ['ipc'] : []),
    ...access.devices.filter(({ host }) => !hasDevice(host)).map(({ host }) => `device=${host}`),
    ...(access.deviceRules.length > 0 && !has('device') ? ['device'] : []),
    ...(access.cdiDevices.some((name) => !isGpu(name)) && !has('device') ? ['device'] : []),
  ];
}
