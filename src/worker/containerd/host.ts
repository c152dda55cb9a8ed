/** What the host is, and what of it a task may see. */

import { existsSync, readdirSync, readFileSync, readlinkSync, rmdirSync } from 'node:fs';
import { arch, availableParallelism, machine, release, totalmem } from 'node:os';
import { allCapabilities } from '../../model/capabilities.ts';
import { logDrivers } from '../../model/log-targets.ts';
import { encryptionPlugin } from '../../model/network-options.ts';
import type { NodeDescription } from '../../model/objects.ts';
import { findProgram, initPrograms } from '../programs.ts';
import { run } from '../run.ts';
import { isAtLeast } from './seccomp.ts';
import type { HostFacts } from './spec.ts';

/** Docker's default. */
const nofileMax = 1024 * 1024;
/**
 * Seen from a network namespace made by `ip netns exec`, /sys is another one: pid 1 still has the
 * host's.
 */
const cgroupRoots = ['/sys/fs/cgroup', '/proc/1/root/sys/fs/cgroup'];

export function hostFacts(hostname: string): HostFacts {
  return {
    hostname,
    arch: arch(),
    kernel: release(),
    capabilities: knownCapabilities(),
    swapAccounting: cgroupRoots.some((root) => existsSync(`${root}/memory/memory.memsw.limit_in_bytes`)),
    nofile: Math.min(nofileMax, nofileLimit()),
    cgroupV2: cgroupRoots.some((root) => existsSync(`${root}/cgroup.controllers`)),
  };
}

/** The path of the program that `--init` puts before a container's own. */
export function initProgram(): string | undefined {
  return initPrograms.map(findProgram).find((path) => path !== undefined);
}

/** Undefined where containerd finds it and we do not. */
export async function runcVersion(): Promise<string | undefined> {
  const output = await run('runc', ['--version']).catch(() => '');
  return /^runc version (\S+)/.exec(output)?.[1];
}

/** Undefined: the version of runc is not known. */
export function canProtectSubmounts(kernel: string, runc: string | undefined): boolean {
  return isAtLeast(kernel, 5, 12) && isAtLeast(runc ?? '', 1, 1);
}

/** Whether the kernel killed a process of this cgroup for memory. */
export function outOfMemory(cgroupsPath: string): boolean {
  const events = readCgroup(cgroupsPath, 'memory', 'memory.oom_control', 'memory.events');
  return Number(/^oom_kill (\d+)$/m.exec(events)?.[1] ?? 0) > 0;
}

/** The first process of a cgroup. */
export function processIn(cgroupsPath: string): number | undefined {
  return Number.parseInt(readCgroup(cgroupsPath, 'memory', 'cgroup.procs'), 10) || undefined;
}

/**
 * A file of a cgroup. The first version has a folder for each controller, and other names for some
 * files. Empty: there is none.
 */
export function readCgroup(cgroupsPath: string, controller: string, one: string, two = one): string {
  for (const root of cgroupRoots) {
    for (const path of [`${root}/${controller}${cgroupsPath}/${one}`, `${root}${cgroupsPath}/${two}`]) {
      try {
        return readFileSync(path, 'utf8');
      } catch {} // not of this version of cgroups, or gone
    }
  }
  return '';
}

/**
 * The parent of all containers' cgroups stays behind when the last is gone: runc does not remove
 * what it made on the way.
 */
export function removeEmptyCgroup(parent: string): void {
  for (const root of cgroupRoots) {
    for (const directory of [root, ...subdirectories(root)]) {
      try {
        rmdirSync(`${directory}${parent}`);
      } catch {
        // Not there, or still in use.
      }
    }
  }
}

function subdirectories(root: string): readonly string[] {
  try {
    return readdirSync(root).map((name) => `${root}/${name}`);
  } catch {
    return [];
  }
}

/** `encrypts`: its kernel can encrypt networks. */
export function describeHost(
  hostname: string,
  engine: { readonly version: string; readonly labels: Readonly<Record<string, string>> },
  encrypts = false,
): NodeDescription {
  return {
    hostname,
    platform: { architecture: machine(), os: 'linux' },
    resources: { NanoCPUs: availableParallelism() * 1e9, MemoryBytes: totalmem() },
    engine: {
      ...engine,
      plugins: [
        ...logDrivers.map((name) => ({ type: 'Log', name })),
        { type: 'Network', name: 'bridge' },
        ...(encrypts ? [encryptionPlugin] : []),
        { type: 'Volume', name: 'local' },
      ],
    },
  };
}

/** What the kernel and this process's own hard limit allow. */
function nofileLimit(): number {
  try {
    const kernel = Number(readFileSync('/proc/sys/fs/nr_open', 'utf8').trim());
    const own = Number(/^Max open files\s+\S+\s+(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? kernel);
    return Math.min(kernel, own);
  } catch {
    return 1024;
  }
}

/** Those this process may hand on, which are those containerd may: `ALL` cannot mean more. */
function knownCapabilities(): readonly string[] {
  try {
    const mask = /^CapBnd:\s+([0-9a-f]+)$/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[1];
    if (mask === undefined) return allCapabilities;
    return allCapabilities.filter((_name, at) => ((BigInt(`0x${mask}`) >> BigInt(at)) & 1n) === 1n);
  } catch {
    return allCapabilities;
  }
}

/**
 * The network namespace that "the host's network" means: the daemon's own. Undefined when that is
 * the machine's, which is containerd's too and need not be named.
 */
export function hostNetns(): string | undefined {
  const own = `/proc/${process.pid}/ns/net`;
  try {
    return readlinkSync(own) === readlinkSync('/proc/1/ns/net') ? undefined : own;
  } catch {
    return own; // not even root may ask everywhere
  }
}
