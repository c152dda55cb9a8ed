/** What processes have used, from /proc. A process that ends meanwhile counts as nothing. */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';

const tickMs = 10;

/** Processor time of a process and of everything that it has started, running or ended. */
export function totalMs(pid: number | undefined): number {
  return sum(withDescendants((one) => one === pid).map((one) => ownMs(one) + statusOf(one).endedChildrenMs));
}

/**
 * Sums the processor time of the processes that name this folder, and of all that they have
 * started, except for what still runs in containers.
 */
export function measureHostsMs(dir: string): number {
  const pids = withDescendants((one) => read(`/proc/${one}/cmdline`).includes(dir)).filter(isOutsideContainers);
  return sum(pids.map((one) => ownMs(one) + statusOf(one).endedChildrenMs));
}

function isOutsideContainers(pid: number): boolean {
  try {
    return readlinkSync(`/proc/${pid}/ns/pid`) === readlinkSync('/proc/self/ns/pid');
  } catch {
    return false;
  }
}

/** Returns how long `work` takes, and the processor time of these processes alone meanwhile. */
export async function measureWork(
  pids: readonly (number | undefined)[],
  work: () => Promise<unknown>,
): Promise<{ readonly ms: number; readonly cpuMs: number }> {
  const usedBefore = sum(pids.map(ownMs));
  const began = performance.now();
  await work();
  return { ms: performance.now() - began, cpuMs: sum(pids.map(ownMs)) - usedBefore };
}

/** In MB (10^6 bytes). */
export interface HostMemory {
  readonly totalMb: number;
  /** The part that is not pages of files, and that the kernel therefore cannot drop. */
  readonly anonymousMb: number;
}

/**
 * Sums every process whose command names the data directory, and all that those have started. A
 * mapped file counts once, as in the process that has most of it resident. The kernel's
 * proportional figure would divide it among the test hosts.
 */
export function measureHostMemory(dataDir: string): HostMemory {
  let ownKib = 0;
  const sharedKib = new Map<string, number>();
  for (const pid of withDescendants((one) => read(`/proc/${one}/cmdline`).includes(dataDir))) {
    const mappings = /^\w+-\w+ \S+ (\w+ \S+ \d+).*?^Rss: +(\d+).*?^Anonymous: +(\d+)/gms;
    for (const [, place = '', resident, own] of read(`/proc/${pid}/smaps`).matchAll(mappings)) {
      ownKib += Number(own);
      sharedKib.set(place, Math.max(sharedKib.get(place) ?? 0, Number(resident) - Number(own)));
    }
  }
  const totalKib = ownKib + sum([...sharedKib.values()]);
  return { totalMb: (totalKib * 1024) / 1e6, anonymousMb: (ownKib * 1024) / 1e6 };
}

function withDescendants(isRoot: (pid: number) => boolean): readonly number[] {
  const pids = readdirSync('/proc').map(Number).filter(Number.isInteger);
  const parents = new Map(pids.map((pid) => [pid, statusOf(pid).parent]));
  const found = new Set(pids.filter(isRoot));
  for (const one of found) for (const [pid, parent] of parents) if (parent === one) found.add(pid);
  return [...found];
}

/** In MB (10^6 bytes). */
export function residentMb(pid: number | undefined): number {
  return statusMb(pid, 'VmRSS');
}

/** The most that `residentMb` has been. */
export function peakMb(pid: number | undefined): number {
  return statusMb(pid, 'VmHWM');
}

function statusMb(pid: number | undefined, field: string): number {
  const kib = new RegExp(`^${field}:\\s+(\\d+) kB$`, 'm').exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1];
  return (Number(kib) * 1024) / 1e6;
}

export function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

function statusOf(pid: number | undefined) {
  const text = read(`/proc/${pid}/stat`);
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
  const field = (number: number) => Number(fields[number - 3] ?? 0); // numbered as in proc(5)
  return { parent: field(4), endedChildrenMs: (field(16) + field(17)) * tickMs };
}

/** From the scheduler's nanoseconds: a daemon at rest uses only a few ticks. */
function ownMs(pid: number | undefined): number {
  try {
    return sum(readdirSync(`/proc/${pid}/task`).map((thread) => threadMs(pid, thread)));
  } catch {
    return 0;
  }
}

function threadMs(pid: number | undefined, thread: string): number {
  return Number(read(`/proc/${pid}/task/${thread}/schedstat`).split(' ')[0]) / 1e6;
}

function read(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}
