/** What this machine lets tests and the demo do. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { findProgram, notInstalled } from '../../src/worker/system/programs.ts';
import { neededForHosts } from './needs.ts';

/** The bits of Linux's capability sets, as `/proc/PID/status` shows them. */
const capabilities = { CAP_NET_ADMIN: 12n, CAP_SYS_ADMIN: 21n };

export const isLinux = process.platform === 'linux' && existsSync('/proc/self/fd');

/** The missing privilege for creating hosts with containers, if any. */
export function missingRight(): string | undefined {
  if (!isLinux) return 'Linux';
  if (process.getuid?.() !== 0) return 'root';
  const effective = BigInt(`0x${/^CapEff:\s*(\w+)$/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[1] ?? '0'}`);
  const lacking = Object.entries(capabilities).flatMap(([name, bit]) => ((effective >> bit) & 1n ? [] : [name]));
  if (lacking.length > 0) return lacking.join(' and ');
  // A container's seccomp filter may forbid it all the same.
  const attempt = spawnSync('unshare', ['--net', '--mount', 'true']);
  return attempt.status === 0 ? undefined : 'the right to make namespaces';
}

/** The missing prerequisite for hosts with containers, if any. */
export function missingForContainers(needed = neededForHosts): string | undefined {
  return missingRight() ?? (needed.filter((name) => findProgram(name) === undefined).join(', ') || undefined);
}

/** Debian has every package of the tests. Ubuntu lacks some. */
export function isDebian(): boolean {
  return existsSync('/etc/os-release') && /^ID=debian$/m.test(readFileSync('/etc/os-release', 'utf8'));
}

/** For `skipIf`: true when one of these programs is missing, and says which. */
export function lacks(...names: readonly string[]): boolean {
  const missing = names.filter((name) => findProgram(name) === undefined);
  for (const name of missing) process.stderr.write(`Tests are skipped: ${notInstalled(name)}\n`);
  return missing.length > 0;
}
