/**
 * Kills a container at a deadline, also when the daemon or containerd is dead or frozen. The
 * deadline is a file in memory, in seconds since the boot. A shell for each container reads it.
 */
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import type { Clock } from '../../lib/clock.ts';
import type { Watchdog } from '../executor/port.ts';
import { embed } from '../system/embedded.ts';
import { memoryFolderName } from '../system/memory-folder.ts';
import { run } from '../system/run.ts';
import { cgroupFolder } from './host/cgroups.ts';

const watch = embed('src/worker/containerd/embedded/watchdog.sh');
/**
 * Starts the watching shell in its own session. The lock ends that shell at once if the shell of an
 * earlier daemon still runs.
 */
const detach =
  'command -v flock >/dev/null && setsid -f flock -n "$3" sh -c "$1" watchdog "$2" "$3" </dev/null >/dev/null 2>&1';

export interface ShellWatchdogOptions {
  readonly stateDir: string;
  readonly clock: Clock;
  readonly cgroupOf: (taskId: string) => string;
}

export class ShellWatchdog implements Watchdog {
  readonly #options: ShellWatchdogOptions;
  readonly #directory: string;
  readonly #watched = new Set<string>();

  constructor(options: ShellWatchdogOptions) {
    this.#options = options;
    this.#directory = `/run/${memoryFolderName(join(options.stateDir, 'leases'))}`;
  }

  /**
   * Sets the time at which the container is killed. Writes synchronously, because a dead file
   * server can occupy all threads.
   */
  async set(taskId: string, killAt: number): Promise<void> {
    const { clock, cgroupOf } = this.#options;
    const path = join(this.#directory, taskId);
    // The uptime is read first, so that a pause between reading the two clocks makes the deadline
    // earlier.
    const due = Math.floor((uptimeMs() + killAt - clock.monotonic()) / 1000);
    mkdirSync(this.#directory, { recursive: true, mode: 0o700 });
    writeFileSync(`${path}.new`, `${due}\n`);
    renameSync(`${path}.new`, path);
    if (this.#watched.has(taskId)) return;
    const cgroup = cgroupFolder(cgroupOf(taskId));
    if (cgroup === undefined) return; // the container has ended
    await run('sh', ['-c', detach, 'sh', watch, path, cgroup]);
    this.#watched.add(taskId);
  }

  get(taskId: string): number | undefined {
    const path = join(this.#directory, taskId);
    if (!existsSync(path)) return undefined;
    return this.#options.clock.monotonic() + Number(readFileSync(path, 'utf8')) * 1000 - uptimeMs();
  }

  remove(taskId: string): void {
    this.#watched.delete(taskId);
    const path = join(this.#directory, taskId);
    if (!existsSync(path)) return;
    rmSync(path);
    if (readdirSync(this.#directory).length === 0) rmdirSync(this.#directory);
  }
}

function uptimeMs(): number {
  return Number.parseFloat(readFileSync('/proc/uptime', 'utf8')) * 1000;
}
