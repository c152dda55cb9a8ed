/**
 * Extra host access for a task, such as devices and namespaces. Docker's service spec has no fields
 * for it, so it lives in service labels, which every client preserves. A node grants only the
 * access listed in `daemon --allow`.
 */
import { ownLabels } from '../services/labels.ts';
import type { Labels } from '../spec.ts';
import type { DeviceRule, DeviceUse } from './host-values.ts';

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

/**
 * Reads the host access that a service's labels ask for. Errors: `invalid`, for a label that cannot
 * be read.
 */
export function hostAccess(labels: Labels = {}): HostAccess {
  const devices = ownLabels.devices.parse(labels);
  const security = ownLabels.securityOptions.parse(labels);
  return {
    devices: devices.filter((device) => typeof device !== 'string'),
    cdiDevices: devices.filter((device) => typeof device === 'string'),
    deviceRules: ownLabels.deviceRules.parse(labels),
    isPrivileged: ownLabels.privileged.parse(labels),
    hasHostPid: ownLabels.pid.parse(labels) === 'host',
    hasHostIpc: ownLabels.ipc.parse(labels) === 'host',
    unconfined: new Set(security.filter((option) => option !== 'no-new-privileges')),
    hasNoNewPrivileges: security.includes('no-new-privileges'),
    runtime: ownLabels.runtime.parse(labels),
    isExclusive: ownLabels.exclusive.parse(labels),
  };
}

export const hostLabelNames = Object.values(ownLabels).flatMap(({ name, isOfTask }) => (isOfTask ? [name] : []));

/** Whether both label sets request the same host access. `false` only writes the default out. */
export function sameHostAccess(a: Labels, b: Labels): boolean {
  const read = (labels: Labels, name: string): string => (labels[name] === 'false' ? '' : (labels[name] ?? ''));
  return hostLabelNames.every((name) => read(a, name) === read(b, name));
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
