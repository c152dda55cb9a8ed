/**
 * The daemon's only child: a small `sh` that starts other shells for it. When a process forks,
 * Linux copies its page tables. The daemon would block meanwhile: 7 ms at 50 MB, 20 ms at 200 MB.
 *
 * A shell cannot pass descriptors to its parent, so the daemon and a new shell meet at named pipes.
 */
import { spawn } from 'node:child_process';
import { closeSync, constants, existsSync, mkdtempSync, openSync, rmSync } from 'node:fs';
import { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { deadline } from '../lib/clock.ts';
import { type Deferred, deferred } from '../lib/deferred.ts';
import { ClusterError, messageOf } from '../lib/errors.ts';
import { realClock } from '../lib/real.ts';
import { SerialQueue } from '../lib/serial-queue.ts';
import { resetPriority } from './priority.ts';

/**
 * `start DIRECTORY` is answered with the new shell's pid, or with an error. The helper holds both
 * ends of each pipe until the daemon sends another line, so that no `open` blocks.
 */
const helperScript = `
exec 2>&1
setsid true || exit
while read -r verb word; do
  case $verb in
    reap) wait "$word" 2>/dev/null ;;
    start)
      mkfifo "$word/0" "$word/1" "$word/2" || exit
      { setsid sh -c 'echo $$ >&4; exec 4>&-;'"$1" 4>&1 <"$word/0" >"$word/1" 2>"$word/2" 3<"$word/3" 5>&- 6>&- 7>&- &
        read -r opened || rm -rf "$word"
      } 5<>"$word/0" 6<>"$word/1" 7<>"$word/2" ;;
  esac
done`;

const startLimitMs = 10_000;

export interface ShellProcess {
  /** Also the id of its process group. */
  readonly pid: number;
  readonly stdin: Socket;
  readonly stdout: Socket;
  /** An unlinked file in memory, which the shell has as descriptor 3. The caller closes it. */
  readonly file: number;
  /** Resolves when the shell's stderr closes. The script must not pass that on to programs. */
  readonly exited: Promise<unknown>;
}

export class Spawner {
  readonly #script: string;
  readonly #queue = new SerialQueue();
  #helper: Helper | undefined;

  /** Each shell runs `script`. */
  constructor(script: string) {
    this.#script = script;
  }

  /** Forks now rather than at the first `spawn`. */
  prepare(): void {
    this.#liveHelper();
  }

  /** Replaces a helper that died or hangs. Errors: `unavailable`. */
  spawn(): Promise<ShellProcess> {
    return this.#queue
      .run(() => this.#attempt().catch(() => this.#attempt()))
      .catch((cause: unknown) => {
        throw new ClusterError('unavailable', `cannot start a shell: ${messageOf(cause)}`, { cause });
      });
  }

  async #attempt(): Promise<ShellProcess> {
    const helper = this.#liveHelper();
    // In memory, so that nothing here waits for a disk.
    const directory = mkdtempSync(join(existsSync('/dev/shm') ? '/dev/shm' : tmpdir(), 'tscluster-'));
    const opened: number[] = [];
    const open = (name: number, flags: number) => {
      const fd = openSync(join(directory, String(name)), flags | constants.O_NONBLOCK, 0o600);
      opened.push(fd);
      return fd;
    };
    try {
      const file = open(3, constants.O_RDWR | constants.O_CREAT);
      const pid = await helper.start(directory);
      const fds = [open(0, constants.O_WRONLY), open(1, constants.O_RDONLY), open(2, constants.O_RDONLY)] as const;
      helper.say('opened');
      const exited = new Promise((resolve) => pipe(fds[2], 'read').resume().once('close', resolve));
      void exited.then(() => this.#queue.run(async () => helper.say(`reap ${pid}`)));
      return { pid, stdin: pipe(fds[0], 'write'), stdout: pipe(fds[1], 'read'), file, exited };
    } catch (error) {
      helper.kill();
      for (const fd of opened) closeSync(fd);
      throw error;
    } finally {
      rmSync(directory, { recursive: true, force: true });
    }
  }

  #liveHelper(): Helper {
    if (this.#helper?.isAlive !== true) this.#helper = new Helper(this.#script);
    return this.#helper;
  }
}

class Helper {
  isAlive = true;
  readonly #process: ReturnType<typeof spawn>;
  #answer: Deferred<string> | undefined;
  #output = '';

  constructor(script: string) {
    // In a session of its own: Ctrl-C is for the daemon, which needs programs to stop cleanly.
    this.#process = spawn('sh', ['-c', helperScript, 'sh', script], {
      stdio: ['pipe', 'pipe', 'ignore'],
      detached: true,
      env: {
        ...process.env,
        LC_ALL: 'C', // some errors are told by their text
        // Since util-linux 2.39, `mount` prefers fsconfig(2), which takes 255 bytes for an option
        // or a device: 30 layers of an image. mount(2), which Docker calls, takes a page.
        LIBMOUNT_FORCE_MOUNT2: 'always',
      },
    });
    const { pid, stdin, stdout } = this.#process;
    if (pid !== undefined) resetPriority(pid);
    for (const stream of [stdin, stdout]) stream?.on('error', () => {}); // `close` follows
    stdout?.on('data', (chunk: Buffer) => {
      this.#output += chunk.toString();
      if (this.#output.endsWith('\n')) this.#answer?.resolve(this.#output.trim());
    });
    const ended = (why: string) => {
      this.isAlive = false;
      this.#answer?.resolve(why);
    };
    this.#process.on('error', ({ message }) => ended(message)).once('close', () => ended('the helper has ended'));
    for (const handle of [this.#process, stdin as Socket | null, stdout as Socket | null]) handle?.unref();
  }

  async start(directory: string): Promise<number> {
    this.#answer = deferred();
    this.#output = '';
    this.say(`start ${directory}`);
    const late = () => new ClusterError('deadline', `no answer in ${startLimitMs / 1000} s`);
    const answer = await deadline(realClock, startLimitMs, this.#answer.promise, late);
    if (!/^\d+$/.test(answer)) throw new ClusterError('internal', answer);
    return Number(answer);
  }

  say(line: string): void {
    this.#process.stdin?.write(`${line}\n`);
  }

  /** Its shells go on. */
  kill(): void {
    this.isAlive = false;
    if (this.#process.pid !== undefined) this.#process.kill('SIGKILL');
  }
}

/** An error means that the shell has ended, which `exited` tells. */
function pipe(fd: number, use: 'read' | 'write'): Socket {
  return new Socket({ fd, readable: use === 'read', writable: use === 'write' }).on('error', () => {}).unref();
}
