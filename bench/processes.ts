/** What processes have used, from /proc. A process that ends meanwhile counts as nothing. */
import { readdirSync, readFileSync } from 'node:fs';

/** Processor time since the start of a process, in ms. */
export interface CpuTime {
  readonly mainThread: number;
  readonly otherThreads: number;
  /** Everything that it has started, running or ended. */
  readonly programs: number;
}

const tickMs = 10;

export function cpuTime(pid: number | undefined): CpuTime {
  const all = readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map((name) => statusOf(Number(name)));
  const below = (parent: number | undefined): number =>
    statusOf(parent).endedChildrenMs +
    sum(all.filter((one) => one.parent === parent).map((child) => ownMs(child.pid) + below(child.pid)));
  const mainThread = threadMs(pid, String(pid));
  return { mainThread, otherThreads: ownMs(pid) - mainThread, programs: below(pid) };
}

export function totalMs(pid: number | undefined): number {
  return sum(Object.values(cpuTime(pid)));
}

/** In MB (10^6 bytes). */
export function residentMb(pid: number | undefined): number {
  const kib = /^VmRSS:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1];
  return (Number(kib) * 1024) / 1e6;
}

export function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

function statusOf(pid: number | undefined) {
  const text = read(`/proc/${pid}/stat`);
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
  const field = (number: number) => Number(fields[number - 3] ?? 0); // numbered as in proc(5)
  return { pid, parent: field(4), endedChildrenMs: (field(16) + field(17)) * tickMs };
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
