/** Linux schedules each thread by its own nice value, which new processes inherit. */
import { getPriority, setPriority } from 'node:os';

const initial = getPriority();

/**
 * Lets the event loop run before V8's compiler threads, which would otherwise delay commits for
 * milliseconds on a small host.
 */
export function favourEventLoop(): void {
  trySetting(process.pid, Math.max(-20, initial - 10));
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
