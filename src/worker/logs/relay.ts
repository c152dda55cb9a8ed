/**
 * Copies a container's output into its two raw files, and frees all but their newest bytes. It is a
 * shell script that lives as long as the container, so it works while no daemon runs, and it never
 * waits for a reader: design/logs.md.
 */
import { randomUUID } from 'node:crypto';
import { closeSync, openSync } from 'node:fs';
import { resolve } from 'node:path';
import { type Clock, sleep } from '../../lib/clock.ts';
import type { LogLimits } from '../../model/values/log-options.ts';
import { embed } from '../system/embedded.ts';
import { namesIn, removeTree, writeSmallFile } from '../system/files.ts';
import { run } from '../system/run.ts';
import type { StreamName } from './line.ts';

export type Limits = Pick<LogLimits, 'fileBytesMax' | 'filesMax'>;

const mebibyte = 1024 * 1024;
/**
 * How long the end of a relay is awaited. A relay that was killed, as by a power cut, never says
 * that it has ended.
 */
const endLimitMs = 2_000;
const endPollMs = 10;

const script = embed('src/worker/logs/embedded/relay.sh');

/** Returns how many of the newest bytes of each raw file stay on disk until they are read. */
export function getRetainedBytes({ fileBytesMax, filesMax }: Limits): number {
  return Math.min(Math.floor((fileBytesMax * filesMax) / 2) + 2 * mebibyte, Number.MAX_SAFE_INTEGER);
}

/**
 * Returns where a reader at `offset` continues in a raw file of `size` bytes. A reader that fell
 * behind gets a lead, or a fast writer would overtake it again before it has read anything.
 */
export function readableFrom(offset: number, size: number, limits: Limits): number {
  const oldest = size - getRetainedBytes(limits);
  return offset >= oldest ? offset : oldest + mebibyte;
}

/** The addresses that containerd gets for a container's output. */
export interface Outputs extends Record<StreamName, string> {
  /**
   * Closes the caller's ends of the pipes. Call it once the container's creation has succeeded or
   * failed.
   */
  release?(): void;
}

/** Returns the output addresses for a shim that starts the relay itself. */
export async function relayForShim(directory: string, limits: Limits): Promise<Outputs> {
  // The shim turns each key and its value into two arguments.
  const address = `binary:///bin/sh?${encodeURIComponent(await writeScript(directory))}=${getRetainedBytes(limits)}`;
  return { stdout: address, stderr: address };
}

/** Starts the relay behind named pipes. It ends when neither the caller nor a shim holds them. */
export async function relayBehindPipes(directory: string, limits: Limits): Promise<Outputs> {
  const [stdout, stderr] = [resolve(directory, 'stdout.pipe'), resolve(directory, 'stderr.pipe')];
  const path = await writeScript(directory);
  await Promise.all([stdout, stderr].map(removeTree));
  await run('mkfifo', ['-m', '600', stdout, stderr]);
  const held = [openSync(stdout, 'r+'), openSync(stderr, 'r+')];
  const release = () => {
    for (const fd of held) closeSync(fd);
  };
  const detached = 'exec setsid -f sh "$1" "$2" 3<"$3" 4<"$4" </dev/null >/dev/null 2>&1';
  try {
    await run('sh', ['-c', detached, 'sh', path, `${getRetainedBytes(limits)}`, stdout, stderr]);
  } catch (error) {
    release();
    throw error;
  }
  return { stdout, stderr, release };
}

/**
 * Waits until the relay has ended, for at most `endLimitMs`. The shim itself waits only for a relay
 * that it has started, and not for the relay of a terminal.
 */
export async function relayEnded(directory: string, clock: Clock): Promise<void> {
  for (let waitedMs = 0; waitedMs < endLimitMs; waitedMs += endPollMs) {
    // On a failing disk, the caller still reads what it can.
    const scripts = await listScripts(directory).catch(() => []);
    if (scripts.length === 0) return;
    await sleep(clock, endPollMs);
  }
}

/**
 * Writes the script for one attempt to create the container, in place of any earlier one. Its name
 * is new, because the relay of a failed attempt may still end, and then removes its script. A shim
 * that finds none starts the container all the same, whose first output then gets SIGPIPE.
 */
async function writeScript(directory: string): Promise<string> {
  await Promise.all((await listScripts(directory)).map(removeTree));
  const path = resolve(directory, `relay-${randomUUID()}.sh`);
  await writeSmallFile(path, script.text, { mode: 0o600 });
  return path;
}

/** Lists the paths of the scripts whose relays have not ended. */
async function listScripts(directory: string): Promise<readonly string[]> {
  return (await namesIn(directory))
    .filter((name) => /^relay.*\.sh$/.test(name))
    .map((name) => resolve(directory, name));
}
