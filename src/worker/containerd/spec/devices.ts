/** Resolves a container's host devices to OCI device entries. */

import { readdir, realpath, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { ClusterError } from '../../../lib/errors.ts';
import type { AssignedTask } from '../../../model/messages/assignment.ts';
import { type HostAccess, missingGrants } from '../../../model/rules/host.ts';
import type { DeviceUse } from '../../../model/rules/host-values.ts';
import { isMissing } from '../../system/files.ts';
import { assignedDevices, cdiDevices, partsOf } from './cdi.ts';
import { deviceAt, type Found, ruleOf } from './device-node.ts';
import { type HostParts, joined, noParts } from './host-parts.ts';

const devicesMax = 4_096;

export interface DeviceOptions {
  /** The values of `daemon --allow`. */
  readonly allowed: readonly string[];
  readonly broken: (path: string, reason: string) => void;
}

/**
 * Resolves the task's host access. The node enforces `--allow` itself, whatever the scheduler
 * chose. Errors: `permission_denied`; `failed_precondition` for a missing device.
 */
export async function hostPartsOf(
  task: AssignedTask,
  access: HostAccess,
  { allowed, broken }: DeviceOptions,
): Promise<HostParts> {
  checkAllowed(access, allowed);
  const own = await hostDevices(access);
  const { genericResources: assigned = [] } = task;
  if (access.cdiDevices.length === 0 && assigned.length === 0) return own;
  const known = await cdiDevices(broken);
  return joined(own, await partsOf([...access.cdiDevices, ...assignedDevices(assigned, known)], known));
}

/** Throws `permission_denied` if `access` needs something that `daemon --allow` does not grant. */
export function checkAllowed(access: HostAccess, allowed: readonly string[]): void {
  const missing = missingGrants(access, allowed);
  if (missing.length === 0) return;
  throw new ClusterError('permission_denied', `the owner of this node does not allow: ${missing.join(',')}`);
}

async function hostDevices(access: HostAccess): Promise<HostParts> {
  const found = (await Promise.all(access.devices.map(deviceOrFolder))).flat();
  if (access.isPrivileged) {
    const all = await devicesBelow({ host: '/dev', path: '/dev', access: 'rwm' });
    const everything = { allow: true, type: 'a', access: 'rwm' };
    const byPath = new Map([...all, ...found].map(({ device }) => [device.path, device]));
    return { ...noParts, devices: [...byPath.values()], rules: [everything] };
  }
  return {
    ...noParts,
    devices: found.map(({ device }) => device),
    rules: [...found.map(ruleOf), ...access.deviceRules.map((rule) => ({ allow: true, ...rule }))],
  };
}

async function deviceOrFolder(use: DeviceUse): Promise<readonly Found[]> {
  try {
    // `/dev/serial/by-id/…` is a link; the container finds the device under the name that was asked
    // for.
    const host = await realpath(use.host);
    if (!host.startsWith('/dev/')) throw notADevice(use.host, 'it leads out of /dev');
    if ((await stat(host)).isDirectory()) return await devicesBelow({ ...use, host });
    const device = await deviceAt(host, use.path);
    if (device === undefined) throw notADevice(use.host, 'not a device node');
    return [{ device, access: use.access }];
  } catch (error) {
    if (isMissing(error)) throw notADevice(use.host, 'no such file or directory');
    throw error;
  }
}

function notADevice(path: string, why: string): ClusterError {
  const text = `error gathering device information while adding custom device "${path}": ${why}`;
  return new ClusterError('failed_precondition', text);
}

/**
 * The folders and, below, the devices that are not taken from the host, because each container has
 * its own.
 */
const ownFolders = new Set(['/dev/pts', '/dev/shm', '/dev/fd', '/dev/mqueue', '/dev/hugepages']);
const ownDevices = new Set(['/dev/console', '/dev/ptmx']);

async function devicesBelow({ host, path, access }: DeviceUse): Promise<readonly Found[]> {
  const found: Found[] = [];
  for (const entry of await readdir(host, { withFileTypes: true })) {
    const [from, to] = [join(host, entry.name), join(path, entry.name)];
    if (found.length >= devicesMax) break;
    if (entry.isDirectory() && !ownFolders.has(from)) {
      found.push(...(await devicesBelow({ host: from, path: to, access })));
    } else if ((entry.isCharacterDevice() || entry.isBlockDevice()) && !ownDevices.has(from)) {
      const device = await deviceAt(from, to);
      if (device !== undefined) found.push({ device, access });
    }
  }
  return found;
}
