/**
 * Reads container usage from cgroup v1 or v2. Reads are synchronous: asynchronous ones cost seven
 * times the CPU.
 */
import { readFileSync, statSync } from 'node:fs';
import { availableParallelism, freemem, totalmem } from 'node:os';
import { type ProcessInfo, processesMax, type Usage } from '../../model/messages/node-stream.ts';
import type { Throttling } from '../../model/messages/usage.ts';
import type { Meter } from '../executor/port.ts';
import { processesIn, readCgroup } from './host/cgroups.ts';

/** USER_HZ is 100. */
const tickMs = 10;
const commandCharsMax = 1_000;

export function processesOf(cgroupsPath: string): readonly ProcessInfo[] {
  const pids = processesIn(cgroupsPath);
  const bootedAt = Number(/^btime (\d+)$/m.exec(read('/proc/stat'))?.[1] ?? 0) * 1_000;
  return pids.slice(0, processesMax).flatMap((pid) => {
    try {
      return [processInfo(pid, bootedAt)];
    } catch {
      return []; // it has ended
    }
  });
}

function processInfo(pid: number, bootedAt: number): ProcessInfo {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  // A program's name may contain anything, brackets and blanks too.
  const [, name = ''] = /^\d+ \((.*)\) /s.exec(stat) ?? [];
  const [state = '', parent, ...rest] = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const ticks = (field: number) => Number(rest[field - 5]) * tickMs; // numbered as in proc(5)
  const bytes = (key: string) => Number(new RegExp(`^${key}:\\s+(\\d+) kB$`, 'm').exec(status)?.[1] ?? 0) * 1_024;
  const command = readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ').trim() || `[${name}]`;
  return {
    pid,
    parentPid: Number(parent),
    uid: statSync(`/proc/${pid}`).uid,
    startedAt: bootedAt + ticks(22),
    cpuMs: ticks(14) + ticks(15),
    residentBytes: bytes('VmRSS'),
    virtualBytes: bytes('VmSize'),
    state,
    command: command.slice(0, commandCharsMax),
  };
}

/** Reads a container's usage. `pid` is its main process. */
export function usageOf(cgroupsPath: string, pid: number, at: number): Usage {
  const counters = countersOf(cgroupsPath, pid);
  const file = (controller: string, one: string, two: string) => readCgroup(cgroupsPath, controller, one, two);
  const limit = Number(file('memory', 'memory.limit_in_bytes', 'memory.max')) || Number.POSITIVE_INFINITY; // `max`
  const disk = file('blkio', 'blkio.throttle.io_service_bytes_recursive', 'io.stat');
  return {
    at,
    ...counters,
    hostCpuNs: sum(hostTicks()) * tickMs * 1_000_000,
    hostCpus: availableParallelism(),
    memoryLimitBytes: Math.min(limit, totalmem()),
    processes: Number(file('pids', 'pids.current', 'pids.current')),
    readBytes: sum(matches(disk, /(?: Read |rbytes=)(\d+)/g)),
    writtenBytes: sum(matches(disk, /(?: Write |wbytes=)(\d+)/g)),
  };
}

/**
 * Creates the meter of the host and its tasks. `pathOf` returns the cgroup of a task, and `pidOf`
 * its main process while that runs.
 */
export function cgroupMeter(pathOf: (taskId: string) => string, pidOf: (taskId: string) => number | undefined): Meter {
  return {
    host() {
      const [user, nice, system, , , irq, softirq] = hostTicks();
      const cpuNs = sum([user, nice, system, irq, softirq]) * tickMs * 1_000_000;
      return { cpuNs, workingSetBytes: totalmem() - freemem() };
    },
    task(taskId) {
      const pid = pidOf(taskId);
      if (pid === undefined) return undefined;
      const { memoryBytes, inactiveFileBytes, ...totals } = countersOf(pathOf(taskId), pid);
      return { ...totals, workingSetBytes: Math.max(0, memoryBytes - inactiveFileBytes) };
    },
    limitsHit(taskId) {
      const memory = readCgroup(pathOf(taskId), 'memory', 'memory.oom_control', 'memory.events');
      return {
        throttledNs: throttlingOf(readCgroup(pathOf(taskId), 'cpu', 'cpu.stat')).throttledNs,
        oomKills: last(memory, /^oom_kill (\d+)$/gm),
      };
    },
  };
}

function countersOf(cgroupsPath: string, pid: number) {
  const cpu = readCgroup(cgroupsPath, 'cpuacct', 'cpuacct.usage', 'cpu.stat');
  return {
    ...cpuOf(cpu, () => readCgroup(cgroupsPath, 'cpu', 'cpu.stat')),
    memoryBytes: Number(readCgroup(cgroupsPath, 'memory', 'memory.usage_in_bytes', 'memory.current')),
    inactiveFileBytes: last(readCgroup(cgroupsPath, 'memory', 'memory.stat'), /^(?:total_)?inactive_file (\d+)$/gm),
    ...networkBytes(read(`/proc/${pid}/net/dev`)),
  };
}

/**
 * Reads the CPU time and the throttling. cgroup v2 has all figures in `usage`, and v1 has the
 * throttling in another file.
 */
export function cpuOf(usage: string, readStat: () => string): Pick<Usage, 'cpuNs' | 'throttling'> {
  const cpuUs = last(usage, /^usage_usec (\d+)$/gm);
  const throttling = throttlingOf(cpuUs > 0 ? usage : readStat());
  return { cpuNs: cpuUs > 0 ? cpuUs * 1_000 : Number(usage) || 0, ...(throttling.periods > 0 ? { throttling } : {}) };
}

function throttlingOf(stat: string): Throttling {
  return {
    periods: last(stat, /^nr_periods (\d+)$/gm),
    throttledPeriods: last(stat, /^nr_throttled (\d+)$/gm),
    throttledNs: last(stat, /^throttled_time (\d+)$/gm) + last(stat, /^throttled_usec (\d+)$/gm) * 1_000,
  };
}

/**
 * Reads the host's ticks, summed over all processors: user, nice, system, idle, iowait, irq,
 * softirq, steal.
 */
function hostTicks(): readonly string[] {
  return (/^cpu +(.*)$/m.exec(read('/proc/stat'))?.[1] ?? '').split(' ').slice(0, 8);
}

/** Sums all interfaces but loopback. */
function networkBytes(text: string): Pick<Usage, 'receivedBytes' | 'sentBytes'> {
  const lines = text
    .split('\n')
    .slice(2)
    .map((line) => line.trim().split(/[:\s]+/));
  const others = lines.filter(([name = 'lo']) => name !== '' && name !== 'lo');
  return { receivedBytes: sum(others.map((line) => line[1])), sentBytes: sum(others.map((line) => line[9])) };
}

/**
 * Returns the last match as a number, because cgroup v1 lists hierarchical sums (`total_`) after
 * the group's own values.
 */
function last(text: string, pattern: RegExp): number {
  return Number(matches(text, pattern).at(-1) ?? 0);
}

function matches(text: string, pattern: RegExp): readonly string[] {
  return [...text.matchAll(pattern)].map(([, value = '0']) => value);
}

function sum(values: readonly (string | undefined)[]): number {
  return values.reduce((total, value) => total + (Number(value) || 0), 0);
}

function read(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}
