/**
 * The only way to the kernel: programs, and settings under /proc/sys/net. Reads and changes are
 * separate methods, so that tests can count the changes.
 */
import { readFile, writeFile } from 'node:fs/promises';
import { messageOf } from '../../../lib/errors.ts';
import { run } from '../../system/run.ts';
import { netnsPath } from './netns.ts';

export interface Kernel {
  read(program: string, args: readonly string[], input?: string): Promise<string>;
  /** Counts as one change, whatever `input` contains. */
  change(program: string, args: readonly string[], input?: string): Promise<string>;
  /**
   * Reads a setting in this process's namespace. Returns undefined if this kernel does not have it.
   */
  setting(path: string): Promise<string | undefined>;
  set(path: string, value: string): Promise<void>;
  readonly changes: number;
}

export function createKernel(): Kernel {
  return new ProgramKernel();
}

class ProgramKernel implements Kernel {
  changes = 0;

  read(program: string, args: readonly string[], input = ''): Promise<string> {
    return run(program, args, { input });
  }

  change(program: string, args: readonly string[], input = ''): Promise<string> {
    this.changes++;
    return run(program, args, { input });
  }

  async setting(path: string): Promise<string | undefined> {
    return (await readFile(`/proc/sys/net/${path}`, 'utf8').catch(() => undefined))?.trim();
  }

  async set(path: string, value: string): Promise<void> {
    this.changes++;
    await writeFile(`/proc/sys/net/${path}`, value);
  }
}

/** Name of a network namespace; undefined: the one of this process. */
export type Netns = string | undefined;

/** Returns the command that runs a program in a namespace. */
export function within(
  netns: Netns,
  program: string,
  args: readonly string[],
): readonly [program: string, args: readonly string[]] {
  if (netns === undefined) return [program, args];
  if (program === 'ip' || program === 'bridge') return [program, ['-n', netns, ...args]];
  return ['nsenter', [`--net=${netnsPath(netns)}`, program, ...args]];
}

/** Whether the error means that the object does not exist. */
export function isMissing(error: unknown): boolean {
  return /No such (file or directory|device|process)|Cannot find device|does not exist|FDB table/i.test(
    messageOf(error),
  );
}

type Tool = 'ip' | 'bridge';

/** Runs the commands in one batch, stopping at the first failure. */
export async function batch(kernel: Kernel, netns: Netns, tool: Tool, lines: readonly string[]): Promise<void> {
  if (lines.length > 0) await kernel.change(...within(netns, tool, ['-batch', '-']), text(lines));
}

/** Runs the commands in one batch, continuing after failures. */
export async function batchAll(kernel: Kernel, netns: Netns, tool: Tool, lines: readonly string[]): Promise<void> {
  if (lines.length > 0) await kernel.change(...within(netns, tool, ['-force', '-batch', '-']), text(lines));
}

/** Runs delete commands, ignoring objects that are already gone. */
export async function deleteAll(kernel: Kernel, netns: Netns, tool: Tool, lines: readonly string[]): Promise<void> {
  await batchAll(kernel, netns, tool, lines).catch((error: unknown) => {
    if (!isMissing(error)) throw error;
  });
}

export type Settings = ReadonlyMap<string, string>;

/** Writes settings in a namespace, then runs lines of `ip` there, with one program. */
export async function setUp(
  kernel: Kernel,
  netns: Netns,
  { settings, lines }: { readonly settings: Settings; readonly lines: readonly string[] },
): Promise<void> {
  await kernel.change(...within(netns, 'sh', []), text([...settingLines(settings), ...fed('exec ip -batch -', lines)]));
}

/**
 * Returns shell lines that run a command with `lines` on its standard input. The script ends if the
 * command fails.
 */
export function fed(command: string, lines: readonly string[]): readonly string[] {
  return [`${command} <<'END' || exit 1`, ...lines, 'END'];
}

/**
 * Returns shell lines that write sysctls. The lines skip missing sysctls, e.g. when IPv6 is
 * disabled.
 */
export function settingLines(settings: Settings): readonly string[] {
  return [...settings].map(([path, value]) => {
    const file = `/proc/sys/net/${path}`;
    return `if [ -e ${file} ]; then echo ${value} > ${file} || exit 1; fi`;
  });
}

/** Writes those settings of this process's namespace that differ. */
export async function writeSettings(kernel: Kernel, settings: Settings): Promise<void> {
  await Promise.all(
    [...settings].map(async ([path, value]) => {
      const observed = await kernel.setting(path);
      if (observed !== undefined && observed !== value) await kernel.set(path, value);
    }),
  );
}

function text(lines: readonly string[]): string {
  return lines.map((line) => `${line}\n`).join('');
}
