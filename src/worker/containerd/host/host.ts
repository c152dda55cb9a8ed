/** Inspects the host: resources, limits and namespaces. */

import { readFileSync, readlinkSync } from 'node:fs';
import { arch, availableParallelism, machine, release, totalmem } from 'node:os';
import { toClusterError } from '../../../lib/errors.ts';
import type { NodeDescription } from '../../../model/objects.ts';
import { allCapabilities } from '../../../model/values/capabilities.ts';
import { logDrivers } from '../../../model/values/log-targets.ts';
import { encryptionPlugin } from '../../../model/values/network-options.ts';
import { findProgram, initPrograms } from '../../system/programs.ts';
import { run } from '../../system/run.ts';
import { isAtLeast } from '../spec/seccomp.ts';
import type { HostFacts } from '../spec/spec.ts';
import { canLimitSwap, isCgroupV2 } from './cgroups.ts';

/** Docker's default. */
const nofileMax = 1024 * 1024;

export function hostFacts(hostname: string): HostFacts {
  return {
    hostname,
    arch: arch(),
    kernel: release(),
    capabilities: knownCapabilities(),
    swapAccounting: canLimitSwap(),
    nofile: Math.min(nofileMax, nofileLimit()),
    cgroupV2: isCgroupV2(),
  };
}

/** Returns the path of the init binary for `--init`. */
export function initProgram(): string | undefined {
  return initPrograms.map(findProgram).find((path) => path !== undefined);
}

/**
 * Finds out runc's version, and asks runc only once. A passing failure is not kept, because a slow
 * moment must not turn a protection off.
 */
export class Runc {
  #version: Promise<string | undefined> | undefined;

  /**
   * Returns runc's version, or undefined if runc is not on our `PATH`. It may still be on
   * containerd's.
   * Errors: retryable.
   */
  version(): Promise<string | undefined> {
    this.#version ??= run('runc', ['--version']).then(
      (output) => /^runc version (\S+)/.exec(output)?.[1],
      (error: unknown) => {
        if (!toClusterError(error).retryable) return undefined;
        this.#version = undefined;
        throw error;
      },
    );
    return this.#version;
  }

  /** Whether recursive read-only mounts are supported. False if runc's version is unknown. */
  async canProtectSubmounts(kernel: string): Promise<boolean> {
    return isAtLeast(kernel, 5, 12) && isAtLeast((await this.version()) ?? '', 1, 1);
  }
}

/** Returns warnings about the limits that do not work on this host. */
export function limitWarnings(
  host: Pick<HostFacts, 'swapAccounting'>,
  meminfo = readFileSync('/proc/meminfo', 'utf8'),
): readonly string[] {
  if (host.swapAccounting || !/^SwapTotal:\s+[1-9]/m.test(meminfo)) return [];
  return ['memory limits do not limit swap on this host: boot with cgroup_enable=memory swapaccount=1'];
}

/** Describes this host for the managers. `encrypts`: its kernel can encrypt networks. */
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

/**
 * Returns the most open files that are possible: the lower of the kernel's limit and this process's
 * hard limit.
 */
function nofileLimit(): number {
  try {
    const kernel = Number(readFileSync('/proc/sys/fs/nr_open', 'utf8').trim());
    const own = Number(/^Max open files\s+\S+\s+(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? kernel);
    return Math.min(kernel, own);
  } catch {
    return 1024;
  }
}

/**
 * Lists the capabilities to which `ALL` expands: the bounding set of pid 1, which containerd
 * inherits. The daemon's own set is narrowed by its unit.
 */
function knownCapabilities(): readonly string[] {
  try {
    const mask = /^CapBnd:\s+([0-9a-f]+)$/m.exec(readFileSync('/proc/1/status', 'utf8'))?.[1];
    if (mask === undefined) return allCapabilities;
    return allCapabilities.filter((_name, at) => ((BigInt(`0x${mask}`) >> BigInt(at)) & 1n) === 1n);
  } catch {
    return allCapabilities;
  }
}

/**
 * Returns the path of the namespace for host networking, which is the daemon's own. Returns
 * undefined if that is pid 1's, which containers inherit from containerd.
 */
export function hostNetns(): string | undefined {
  const own = `/proc/${process.pid}/ns/net`;
  try {
    return readlinkSync(own) === readlinkSync('/proc/1/ns/net') ? undefined : own;
  } catch {
    return own; // not even root may ask everywhere
  }
}
