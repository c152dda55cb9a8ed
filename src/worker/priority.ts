/** Linux schedules each thread by its own nice value, which new processes inherit. */
import { readlink } from 'node:fs/promises';
import { getPriority, setPriority } from 'node:os';
import { basename } from 'node:path';

const initial = getPriority();

/**
 * Lets the event loop and the thread pool, which writes the log, run before V8's compiler threads.
 * Those would otherwise delay commits for milliseconds on a small host.
 */
export async function favourCommits(): Promise<void> {
  for (const thread of [process.pid, ...(await poolThreads())]) trySetting(thread, Math.max(-20, initial - 10));
}

/** The pool's threads have no names, but they take requests in turn, and each can tell its id. */
async function poolThreads(): Promise<ReadonlySet<number>> {
  const threads = new Set<number>();
  try {
    for (let asked = 0; asked < 32; asked++) threads.add(Number(basename(await readlink('/proc/thread-self'))));
  } catch {
    // It only gains speed.
  }
  return threads;
}

/** Gives a child process the priority that this process began with. */
export function resetPriority(pid: number): void {
  trySetting(pid, initial);
}

function trySetting(pid: number, priority: number): void {
  try {
    setPriority(pid, priority);
  } catch {
    // It only gains speed. CAP_SYS_NICE may be missing, or the child may have ended.
  }
}
