/**
 * Runs the daemon's external programs in a pool of long-lived shells, so that the daemon itself
 * need not fork.
 */
import type { Clock } from '../../lib/clock.ts';
import { ClusterError, toClusterError } from '../../lib/errors.ts';
import { realClock } from '../../lib/real.ts';
import { Semaphore } from '../../lib/semaphore.ts';
import { activityOf } from './activity.ts';
import { findProgram, notInstalled } from './programs.ts';
import { type Result, Shell, type Word } from './shell.ts';

/**
 * The most programs that run at a time. Most take milliseconds, and more would only share the
 * processors.
 */
const atATime = 4;
const turns = new Semaphore(atATime);
const idle: Shell[] = [];

/** The most programs that may be stuck. A program in uninterruptible sleep cannot be killed. */
const stuckMax = 16;
let stuck = 0;

export interface RunOptions {
  /** The text for the program's standard input. */
  readonly input?: string;
  /** Timeout, in case the program blocks on a kernel lock. */
  readonly limitMs?: number;
  /** For tests. */
  readonly clock?: Clock;
}

export interface Running {
  /** See `activityOf`. */
  readonly activity: () => Promise<string>;
  /** Rejects when the program fails. */
  readonly ended: Promise<void>;
  /** Sends the program an empty line, which asks it to exit. */
  end(): void;
  /** Kills a program that does not react. */
  kill(): void;
}

/**
 * Runs a program and returns its stdout. Errors: `internal`, with its error output;
 * `failed_precondition` if it is not installed; `deadline` if it did not end and was killed;
 * `unavailable` if its shell ended: it may have done its work.
 */
export async function run(program: string, args: readonly Word[], options: RunOptions = {}): Promise<string> {
  try {
    return await turns.run(() => finish(program, args, options));
  } catch (cause) {
    const { kind, message } = toClusterError(cause);
    if (kind === 'failed_precondition') throw cause;
    const words = args.map((word) => (typeof word === 'string' ? word : word.path));
    throw new ClusterError(kind, `${[program, ...words].join(' ')}: ${message}`, { cause });
  }
}

/**
 * Like `run`, but outside the concurrency limit, for programs that wait on a disk or another host.
 * Error messages are the program's own, without prefix. Errors: `exhausted` while too many programs
 * are unkillable.
 */
export async function runUnqueued(program: string, args: readonly Word[], options: RunOptions = {}): Promise<string> {
  if (stuck < stuckMax) return finish(program, args, options);
  throw new ClusterError('exhausted', `${stuck} programs wait for file systems that do not answer`);
}

/**
 * Starts a program that runs until `end` is called. It outlives the daemon, unless it also exits at
 * the end of its standard input.
 */
export function start(program: string, args: readonly Word[], onLine: (line: string) => void): Running {
  let shell: Shell | undefined;
  let state: 'running' | 'ending' | 'ended' = 'running';
  const follow = async () => {
    const taken = await takeShell();
    if (state !== 'running') return putBack(taken);
    shell = taken;
    let result: Result;
    try {
      result = await taken.talk([program, ...args], onLine);
    } finally {
      // The shell is not used again, because the program's children may still be reading its stdin.
      if (state === 'running') taken.kill(new ClusterError('cancelled', 'its program ended by itself'));
      state = 'ended';
      putBack(taken);
    }
    outputOf(result);
  };
  const end = () => {
    if (state !== 'running') return;
    state = 'ending';
    shell?.say('');
  };
  const kill = () => {
    if (state !== 'ended') shell?.kill(new ClusterError('cancelled', 'its program was killed'));
    state = 'ended';
  };
  const activity = async () => (shell === undefined ? '' : activityOf(shell.group));
  return { ended: follow(), activity, end, kill };
}

async function finish(program: string, args: readonly Word[], options: RunOptions): Promise<string> {
  const { input = '', limitMs = 30_000, clock = realClock } = options;
  const shell = await takeShell();
  const cancel = clock.timer(limitMs, () => {
    shell.kill(new ClusterError('deadline', `killed, no answer in ${limitMs / 1000} s`));
    stuck += 1;
    void shell.gone.then(() => {
      stuck -= 1;
    });
  });
  try {
    return outputOf(await shell.run([program, ...args], input));
  } catch (cause) {
    if (findProgram(program) !== undefined) throw cause;
    throw new ClusterError('failed_precondition', notInstalled(program), { cause });
  } finally {
    cancel();
    putBack(shell);
  }
}

async function takeShell(): Promise<Shell> {
  for (let shell = idle.pop(); shell !== undefined; shell = idle.pop()) if (shell.isAlive) return shell;
  return Shell.start();
}

function putBack(shell: Shell): void {
  if (shell.isAlive && idle.length < atATime) idle.push(shell);
  else shell.end();
}

function outputOf({ code, output, errors }: Result): string {
  if (code === 0) return output;
  throw new ClusterError('internal', errors.trim() || `exit code ${code}`);
}
