import { lstat } from 'node:fs/promises';
import type { OciDevice, OciDeviceRule } from './host-parts.ts';

export interface Found {
  readonly device: OciDevice;
  /** Any of `r`, `w` and `m`. */
  readonly access: string;
}

export function ruleOf({ device: { type, major, minor }, access }: Found): OciDeviceRule {
  return { allow: true, type, major, minor, access };
}

/**
 * Describes the device at `host` for a container, or returns undefined if that is no device. Keeps
 * the host's uid and gid, so programs need that numeric group.
 */
export async function deviceAt(host: string, path: string): Promise<OciDevice | undefined> {
  const stats = await lstat(host);
  if (!stats.isCharacterDevice() && !stats.isBlockDevice()) return undefined;
  const { rdev, mode, uid, gid } = stats;
  return {
    path,
    type: stats.isBlockDevice() ? 'b' : 'c',
    // The numbers are split as the C library splits them (makedev(3)).
    major: (rdev >> 8) & 0xfff,
    minor: (rdev & 0xff) | ((rdev >> 12) & 0xfff00),
    fileMode: mode & 0o777,
    uid,
    gid,
  };
}
