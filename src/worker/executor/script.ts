/** Simulates a few shell commands for in-memory containers. */
import { type Clock, sleep } from '../../lib/clock.ts';
import type { LogLine } from '../../model/messages/assignment.ts';

export interface ScriptProcess {
  /** Aborted when the process has ended, by itself or not. */
  readonly ended: AbortSignal;
  write(text: string, stream?: LogLine['stream']): void;
  exit(exitCode: number): void;
}

export type Step = (process: ScriptProcess, clock: Clock) => Promise<void>;

const unitMs: Readonly<Record<string, number>> = { '': 1_000, s: 1_000, m: 60_000, h: 3_600_000 };

/** Parses a command line into steps. Undefined if any command is unsupported. */
export function stepsOf(command: readonly string[]): readonly Step[] | undefined {
  const [shell = '', flag, script = ''] = command;
  const isScript = /^(\/bin\/)?(sh|ash|bash)$/.test(shell) && flag === '-c';
  const lines = isScript ? script.split(/;|&&|\n/) : [command.join(' ')];
  const steps = lines.filter((line) => line.trim() !== '').map((line) => stepOf(line.trim()));
  return steps.length > 0 && steps.every((step) => step !== undefined) ? steps : undefined;
}

/** Runs the steps. Ends the process with code 0 after the last step, unless a step has ended it. */
export async function play(steps: readonly Step[], process: ScriptProcess, clock: Clock): Promise<void> {
  try {
    for (const step of steps) await step(process, clock);
    process.exit(0);
  } catch {
    // The process has ended, by itself or because it was stopped.
  }
}

function stepOf(line: string): Step | undefined {
  const [, code] = /^exit (\d{1,3})$/.exec(line) ?? [];
  const [, time, unit = ''] = /^sleep (\d+(?:\.\d+)?)([smh]?)$/.exec(line) ?? [];
  const echo = /^echo(?: (?:(["'])([^"'$`\\]*)\1|([^"'$`\\|&<>]*?)))?( >&2)?$/.exec(line);
  if (line === 'true') return pause(0);
  if (line === 'false' || code !== undefined) return exit(Number(code ?? 1));
  if (time !== undefined) return pause(Number(time) * (unitMs[unit] ?? 0));
  if (echo === null) return undefined;
  const [, , quoted, plain = '', isError] = echo;
  return async (process) => process.write(`${quoted ?? plain}\n`, isError === undefined ? 'stdout' : 'stderr');
}

export function pause(ms: number): Step {
  return ({ ended }, clock) => sleep(clock, ms, ended);
}

function exit(code: number): Step {
  return async (process) => {
    process.exit(code);
    process.ended.throwIfAborted();
  };
}
