/** Starts the names process, and ends one that no longer answers on its socket. */
import { spawn } from 'node:child_process';
import { closeSync, mkdirSync, openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Clock, deadline } from '../../../lib/clock.ts';
import { ClusterError } from '../../../lib/errors.ts';
import { installedPath, mainArgs } from '../../../lib/installation.ts';

/** Long, since a busy machine is slow, and would be for the next attempt, too. */
const startLimitMs = 60_000;
/** The process writes to this descriptor when it is ready, so the daemon need not poll. */
const readyFd = 3;

export interface NamesPaths {
  readonly dir: string;
  readonly socket: string;
  readonly pid: string;
  readonly log: string;
}

export function namesPaths(stateDir: string): NamesPaths {
  const socket = join(stateDir, 'names.sock');
  // The kernel limits the length of a socket's path.
  if (Buffer.byteLength(socket) > 107) {
    throw new ClusterError('invalid', `the data directory's path is too long for a socket: ${socket}`);
  }
  return { dir: stateDir, socket, pid: join(stateDir, 'names.pid'), log: join(stateDir, 'names.log') };
}

/**
 * `tscluster names`, from the sources or as built. A small young generation keeps its memory
 * constant under load.
 */
export function defaultCommand(): readonly string[] {
  const flags = ['--max-semi-space-size=1', '--max-old-space-size=256'];
  return [process.execPath, ...flags, ...mainArgs, 'names'];
}

/**
 * Starts the process detached, so that it outlives the daemon, and resolves when it is ready. It
 * inherits only `PATH` and `TSCLUSTER_TRACE`.
 */
export async function startProcess(command: readonly string[], paths: NamesPaths, clock: Clock): Promise<void> {
  mkdirSync(paths.dir, { recursive: true, mode: 0o700 });
  const [program = '', ...args] = command;
  const { PATH, TSCLUSTER_TRACE } = process.env;
  const log = openSync(paths.log, 'a', 0o600);
  const child = spawn(program, [...args, '--socket', paths.socket, '--pid-file', paths.pid], {
    cwd: installedPath(''),
    detached: true,
    stdio: ['ignore', log, log, 'pipe'],
    env: { PATH, TSCLUSTER_TRACE, TSCLUSTER_READY_FD: String(readyFd) },
  });
  closeSync(log);
  const ready = child.stdio[readyFd];
  const started = new Promise<void>((resolve, reject) => {
    const fail = (why: string) =>
      reject(new ClusterError('unavailable', `the names process does not start: ${why}; its log: ${paths.log}`));
    child.once('error', (error) => fail(error.message));
    child.once('exit', (code, signal) => fail(`it ended with ${signal ?? `exit code ${code}`}`));
    ready?.once('error', (error) => fail(error.message));
    ready?.once('data', () => resolve());
  });
  try {
    await deadline(clock, startLimitMs, started, () => {
      child.kill('SIGKILL');
      return new ClusterError('unavailable', `the names process does not start within ${startLimitMs / 1000} s`);
    });
  } finally {
    child.removeAllListeners();
    // A failed kill emits `error`, which must not crash the daemon.
    child.on('error', () => {});
    child.unref();
    ready?.destroy();
  }
}

/** Kills the process of the pid file, if it is still a names process of this socket. */
export function killStale(paths: Pick<NamesPaths, 'pid' | 'socket'>): boolean {
  try {
    const pid = Number(readFileSync(paths.pid, 'utf8'));
    // After a reboot, the caller itself may have the pid in the file.
    if (!Number.isSafeInteger(pid) || pid <= 1 || pid === process.pid) return false;
    const words = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
    if (!words.includes(paths.socket)) return false;
    process.kill(pid, 'SIGKILL');
    return true;
  } catch {
    // There is no file or no such process, or it ended meanwhile.
    return false;
  }
}
