import type { DeviceRule } from '../../../model/rules/host-values.ts';
/** Additions to the OCI spec of a container with host access. */

export interface HostParts {
  readonly devices: readonly OciDevice[];
  /** Device cgroup rules. Without one, a device node cannot be opened. */
  readonly rules: readonly OciDeviceRule[];
  readonly env: readonly string[];
  readonly mounts: readonly HostMount[];
  /** OCI hooks, by stage. */
  readonly hooks: Readonly<Record<string, readonly Hook[]>>;
  readonly gids: readonly number[];
}

export interface OciDevice {
  readonly path: string;
  readonly type: 'b' | 'c';
  readonly major: number;
  readonly minor: number;
  readonly fileMode: number;
  readonly uid: number;
  readonly gid: number;
}

export interface OciDeviceRule extends DeviceRule {
  readonly allow: boolean;
}

export interface HostMount {
  readonly destination: string;
  readonly type: string;
  readonly source: string;
  readonly options: readonly string[];
}

export interface Hook {
  readonly path: string;
  readonly args?: readonly string[];
  readonly env?: readonly string[];
  readonly timeout?: number;
}

export const noParts: HostParts = { devices: [], rules: [], env: [], mounts: [], hooks: {}, gids: [] };

/** Merges both. For devices with the same path, `other` wins. */
export function joined(one: HostParts, other: HostParts): HostParts {
  const devices = new Map([...one.devices, ...other.devices].map((device) => [device.path, device]));
  return {
    devices: [...devices.values()],
    rules: [...one.rules, ...other.rules],
    env: [...one.env, ...other.env],
    mounts: [...one.mounts, ...other.mounts],
    hooks: { ...one.hooks, ...other.hooks },
    gids: [...one.gids, ...other.gids],
  };
}
