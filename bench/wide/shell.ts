/** Runs lines of bash, and says how much CPU time their programs took. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { sum } from '../processes.ts';

export interface Script {
  readonly line: string;
  readonly cwd: string;
  readonly env: NodeJS.ProcessEnv;
  /** The exit code of success, if it is not 0. */
  readonly exits?: number | undefined;
  /** What the output has to contain. */
  readonly prints?: string | undefined;
  /** For a command that never ends: uses it, given its first output. Ctrl-C follows. */
  readonly use?: ((output: string) => Promise<void>) | undefined;
}

/** Only ends what hangs. */
const limitMs = 300_000;

/** Returns the CPU time in ms. Throws if the line fails, with the end of its output. */
export async function runScript({ line, cwd, env, exits = 0, prints = '', use }: Script): Promise<number> {
  const shell = spawn('bash', ['-ec', `trap : INT; trap 'times >&3' EXIT; ${line}`], {
    cwd,
    env,
    stdio: ['ignore', 'pipe', 'pipe', 'pipe'],
    detached: true,
  });
  const [, stdout, stderr, times] = shell.stdio as unknown as readonly [null, Readable, Readable, Readable];
  const signal = (name: NodeJS.Signals) => shell.exitCode ?? shell.signalCode ?? process.kill(-Number(shell.pid), name);
  const kill = () => signal('SIGKILL');
  let said = '';
  for (const stream of [stdout, stderr]) stream.on('data', (chunk) => (said += chunk));
  const fail = (error: unknown) => {
    said += String(error);
    kill();
  };
  stdout.once('data', (chunk) => use?.(String(chunk)).then(() => signal('SIGINT'), fail));
  const timer = setTimeout(kill, limitMs);
  process.once('exit', kill);
  const [[code], report] = await Promise.all([once(shell, 'close'), text(times)]);
  clearTimeout(timer);
  process.off('exit', kill);
  const end = said.slice(-1000).trim();
  if (code !== exits) throw new Error(`${line} ${code === null ? 'was killed' : `exited with ${code}`}: ${end}`);
  if (!said.includes(prints)) throw new Error(`${line} did not print "${prints}": ${end}`);
  // The second line has the user and system time of the shell's children.
  const spans = [...(report.split('\n')[1] ?? '').matchAll(/(\d+)m([\d.]+)s/g)];
  return sum(spans.map(([, minutes, seconds]) => Number(minutes) * 60_000 + Number(seconds) * 1000));
}
