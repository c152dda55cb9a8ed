/**
 * A long-lived `sh` that runs programs for the daemon, one at a time.
 *
 * The shell reads each word of a command into a variable. It interprets none of them.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, ftruncateSync, openSync, unlinkSync, writeSync } from 'node:fs';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { assert } from '../../lib/assert.ts';
import { ClusterError, invalid, messageOf } from '../../lib/errors.ts';
import { newId } from '../../lib/ids.ts';
import { realRandom } from '../../lib/real.ts';
import { quote } from '../../lib/text.ts';
import { type EmbeddedProgram, embed } from './embedded.ts';

const script = embed('src/worker/system/embedded/serve-commands.sh');

/** A word of a command. Only the text of an embedded program may have several lines. */
export type Word = string | EmbeddedProgram;

const environment = {
  LC_ALL: 'C', // some errors are told by their text
  // Since util-linux 2.39, `mount` prefers fsconfig(2), which takes 255 bytes for an option or a
  // device: 30 layers of an image. mount(2), which Docker calls, takes a page.
  LIBMOUNT_FORCE_MOUNT2: 'always',
};

/**
 * The most output of one program. It is enough to list a network with tens of thousands of
 * endpoints. More is an error, because half a listing would be worse than none.
 */
const outputBytesMax = 64 * 1024 * 1024;

export interface Result {
  readonly code: number;
  readonly output: string;
  readonly errors: string;
}

interface Job {
  readonly result: PromiseWithResolvers<Result>;
  readonly onLine: ((line: string) => void) | undefined;
  /** Stdout, exit code and stderr, as received so far. */
  readonly parts: Buffer[][];
  bytes: number;
}

interface ShellProcess {
  /** The shell's pid, which is also the id of its process group. */
  readonly pid: number;
  readonly stdin: Socket;
  readonly stdout: Socket;
  /** The file for the input of programs. The shell has it as descriptor 3. */
  readonly file: number;
  readonly exited: Promise<unknown>;
}

export class Shell {
  /**
   * Resolves once all its processes are gone. A killed process can stay in uninterruptible sleep.
   */
  readonly gone: Promise<unknown>;
  readonly #process: ShellProcess;
  #job: Job | undefined;
  #isAlive = true;

  /** Starts a shell. Errors: `unavailable`. */
  static async start(): Promise<Shell> {
    let file: number | undefined;
    try {
      file = openMemoryFile();
      return new Shell(await spawnShell(file));
    } catch (cause) {
      if (file !== undefined) closeSync(file);
      throw new ClusterError('unavailable', `cannot start a shell: ${messageOf(cause)}`, { cause });
    }
  }

  private constructor(started: ShellProcess) {
    this.#process = started;
    this.gone = new Promise((resolve) => started.stdout.once('close', resolve));
    started.stdout.on('data', (chunk: Buffer) => this.#read(chunk));
    void started.exited.then(() => this.#close(new ClusterError('unavailable', 'the shell that ran it has ended')));
  }

  /** The process group of the shell and its programs. */
  get group(): number {
    return this.#process.pid;
  }

  get isAlive(): boolean {
    return this.#isAlive;
  }

  /**
   * Runs a program to its end, with `input` on its standard input. Rejects when the shell ends
   * first.
   */
  async run(words: readonly Word[], input: string): Promise<Result> {
    if (input === '') return this.#start(words, 'file');
    const data = Buffer.from(input);
    try {
      if (writeSync(this.#process.file, data, 0, data.length, 0) < data.length)
        throw new ClusterError('exhausted', 'no room in memory for what it should read');
      return await this.#start(words, 'file');
    } finally {
      if (this.#isAlive) ftruncateSync(this.#process.file);
    }
  }

  /** Like `run`, but interactive: `say` writes to stdin, and output goes to `onLine`. */
  talk(words: readonly Word[], onLine: (line: string) => void): Promise<Result> {
    return this.#start(words, 'live', onLine);
  }

  say(line: string): void {
    this.#process.stdin.write(`${line}\n`);
  }

  /** Ends the shell and its program, which fails with `reason`. */
  kill(reason: ClusterError): void {
    if (!this.#isAlive) return;
    try {
      process.kill(-this.#process.pid, 'SIGKILL');
    } catch {
      // The shell has just ended by itself.
    }
    this.#close(reason);
  }

  /** Ends an idle shell. What its programs left in the background goes on, e.g. a FUSE server. */
  end(): void {
    this.#close(new ClusterError('cancelled', 'the shell is no longer needed'));
  }

  #start(words: readonly Word[], input: 'file' | 'live', onLine?: Job['onLine']): Promise<Result> {
    assert(this.#isAlive && this.#job === undefined, 'a shell runs one program at a time');
    const bad = words.filter((word) => typeof word === 'string').find((word) => /[\n\0]/.test(word));
    if (bad !== undefined) throw invalid(`${quote(bad)} is more than one line`);
    const result = Promise.withResolvers<Result>();
    this.#job = { result, onLine, parts: [[]], bytes: 0 };
    const texts = words.map((word) => (typeof word === 'string' ? word : word.text));
    const lineCounts = texts.map((text) => text.split('\n').length);
    this.say([[input, ...lineCounts].join(' '), ...texts].join('\n'));
    return result.promise;
  }

  #read(chunk: Buffer): void {
    const progress = this.#job;
    // Output from a leftover child process would corrupt the next response.
    if (progress === undefined) return this.kill(new ClusterError('internal', 'nothing was asked'));
    let rest = chunk;
    for (let end = rest.indexOf(0); end >= 0; end = rest.indexOf(0)) {
      progress.parts.at(-1)?.push(rest.subarray(0, end));
      progress.parts.push([]);
      rest = rest.subarray(end + 1);
    }
    progress.parts.at(-1)?.push(rest);
    progress.bytes += chunk.length;
    if (progress.onLine !== undefined) progress.bytes = passLines(progress.parts[0] ?? [], progress.onLine);
    if (progress.bytes > outputBytesMax)
      return this.kill(new ClusterError('exhausted', `more than ${outputBytesMax} bytes of output`));
    if (progress.parts.length <= 3) return;
    const [output = '', code, errors = ''] = progress.parts.map((part) => Buffer.concat(part).toString());
    this.#job = undefined;
    progress.result.resolve({ output, code: Number(code), errors });
  }

  #close(reason: ClusterError): void {
    if (!this.#isAlive) return;
    this.#isAlive = false;
    this.#process.stdin.destroy();
    closeSync(this.#process.file);
    this.#job?.result.reject(reason);
    this.#job = undefined;
  }
}

/** Opens a file that has no name. It lies in memory, so that no write waits for a disk. */
function openMemoryFile(): number {
  const path = join(existsSync('/dev/shm') ? '/dev/shm' : tmpdir(), `tscluster-${newId(realRandom)}`);
  const file = openSync(path, 'wx+', 0o600);
  unlinkSync(path);
  return file;
}

async function spawnShell(file: number): Promise<ShellProcess> {
  // The shell gets a session of its own, so that Ctrl-C reaches only the daemon, which needs
  // programs to stop cleanly.
  const child = spawn('sh', ['-c', script.text], {
    stdio: ['pipe', 'pipe', 'ignore', file],
    detached: true,
    env: { ...process.env, ...environment },
  });
  await once(child, 'spawn');
  assert(child.pid !== undefined, 'a started process has an id');
  const [stdin, stdout] = [child.stdin as Socket, child.stdout as Socket];
  for (const handle of [child, stdin, stdout]) handle.unref();
  for (const pipe of [stdin, stdout]) pipe.on('error', () => {}); // `exited` tells of it
  return { pid: child.pid, stdin, stdout, file, exited: new Promise((resolve) => child.once('exit', resolve)) };
}

/** Takes whole lines out of `output`. Returns how many bytes stay. */
function passLines(output: Buffer[], onLine: (line: string) => void): number {
  const text = Buffer.concat(output);
  const end = text.lastIndexOf('\n') + 1;
  output.splice(0, output.length, text.subarray(end));
  for (const line of text.toString('utf8', 0, end).split('\n').slice(0, -1)) onLine(line);
  return text.length - end;
}
