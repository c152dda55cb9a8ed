import { getOwn } from '../../lib/record.ts';
import type { Platform } from '../spec.ts';

const aliases: Readonly<Record<string, string>> = { x86_64: 'amd64', aarch64: 'arm64' };

/** Maps uname's and Go's names for an architecture to one name. */
export function canonicalArchitecture(name: string): string {
  const lower = name.toLowerCase();
  return getOwn(aliases, lower) ?? lower;
}

/** Whether a platform is the desired one. An absent part of `desired` matches anything. */
export function platformMatches(
  desired: Platform,
  actual: { readonly architecture: string; readonly os: string },
): boolean {
  const architecture = desired.Architecture ?? '';
  const os = desired.OS ?? '';
  return (
    (architecture === '' || canonicalArchitecture(architecture) === canonicalArchitecture(actual.architecture)) &&
    (os === '' || os.toLowerCase() === actual.os.toLowerCase())
  );
}
