/**
 * A long-lived `sh` that runs programs for the daemon, one at a time. When a process starts a
 * program, Linux first copies its page tables. The daemon would block meanwhile: 7 ms at 50 MB, 20
 * ms at 200 MB. The shell has 1 MB.
 *
 * Each word of a command is a line that the shell puts into a variable. It interprets none of them.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { closeSync, existsSync, ftruncateSync, openSync, unlinkSync, writeSync } from 'node:fs';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { assert } from '../lib/assert.ts';
import { type Deferred, deferred } from '../lib/deferred.ts';
import { ClusterError, invalid } from '../lib/errors.ts';
import { quote } from '../lib/text.ts';
import { resetPriority } from './priority.ts';

/**
 * Request: the word count and stdin mode, then one word per line. Response: stdout, exit code and
 * stderr, each terminated by NUL.
 */
const script = String.raw`
exec 4>&1
while read -r count input; do
  set --
  while [ $# -lt "$count" ]; do IFS= read -r word || exit; set -- "$@" "$word"; done
  case $input in
    file) errors=$(exec "$@" 2>&1 >&4 4>&- </proc/self/fd/3 3<&-) ;;
    live) errors=$(exec "$@" 2>&1 >&4 4>&- 3<&-) ;;
  esac
  printf '\0%d\0%s\0' $? "$errors"
done`;

/**
 * Enough to list a network with tens of thousands of endpoints. Half a listing would be worse than
 * none.
 */
const outputBytesMax = 64 * 1024 * 1024;

export interface Result {
  readonly code: number;
  readonly output: string;
  readonly errors: string;
}

interface Job {
  readonly result: Deferred<Result>;
  readonly onLine: ((line: string) => void) | undefined;
  /** Stdout, exit code and stderr, as received so far. */
  readonly parts: Buffer[][];
  bytes: number;
}

export class Shell {
  /**
   * Resolves once all its processes are gone. A killed process can stay in uninterruptible sleep.
   */
  readonly gone: Promise<unknown>;
  readonly #process: ChildProcess;
  readonly #input = openInput();
  #job: Job | undefined;
  #isAlive = true;

  constructor() {
    // In a session of its own: Ctrl-C is for the daemon, which needs programs to stop cleanly.
    this.#process = spawn('sh', ['-c', script], {
      stdio: ['pipe', 'pipe', 'ignore', this.#input],
      detached: true,
      env: { ...process.env, LC_ALL: 'C' }, // some errors are told by their text
    });
    this.gone = new Promise((resolve) => this.#process.once('close', resolve));
    const { pid, stdin, stdout } = this.#process;
    if (pid !== undefined) resetPriority(pid);
    stdin?.on('error', () => {}); // the shell has ended, which `exit` tells
    stdout?.on('data', (chunk: Buffer) => this.#read(chunk));
    this.#process.once('error', ({ message }) => this.#close(new ClusterError('unavailable', message)));
    this.#process.once('exit', () => this.#close(new ClusterError('unavailable', 'the shell that ran it has ended')));
    for (const handle of [this.#process, stdin as Socket | null, stdout as Socket | null]) handle?.unref();
  }

  get isAlive(): boolean {
    return this.#isAlive;
  }

  /**
   * Runs a program to its end, with `input` on its standard input. Rejects when the shell ends
   * first.
   */
  async run(words: readonly string[], input: string): Promise<Result> {
    if (input === '') return this.#start(words, 'file');
    const data = Buffer.from(input);
    try {
      if (writeSync(this.#input, data, 0, data.length, 0) < data.length)
        throw new ClusterError('exhausted', 'no room in memory for what it should read');
      return await this.#start(words, 'file');
    } finally {
      if (this.#isAlive) ftruncateSync(this.#input);
    }
  }

  /** Like `run`, but interactive: `say` writes to stdin, and output goes to `onLine`. */
  talk(words: readonly string[], onLine: (line: string) => void): Promise<Result> {
    return this.#start(words, 'live', onLine);
  }

  say(line: string): void {
    this.#process.stdin?.write(`${line}\n`);
  }

  /** Ends the shell and its program, which fails with `reason`. */
  kill(reason: ClusterError): void {
    const { pid } = this.#process;
    if (!this.#isAlive || pid === undefined) return;
    process.kill(-pid, 'SIGKILL');
    this.#close(reason);
  }

  #start(words: readonly string[], input: 'file' | 'live', onLine?: Job['onLine']): Promise<Result> {
    assert(this.#isAlive && this.#job === undefined, 'a shell runs one program at a time');
    const bad = words.find((word) => /[\n\0]/.test(word));
    if (bad !== undefined) throw invalid(`${quote(bad)} is more than one line`);
    const result = deferred<Result>();
    this.#job = { result, onLine, parts: [[]], bytes: 0 };
    this.say([`${words.length} ${input}`, ...words].join('\n'));
    return result.promise;
  }

  #read(chunk: Buffer): void {
    const job = this.#job;
    // Output from a leftover child process would corrupt the next response.
    if (job === undefined) return this.kill(new ClusterError('internal', 'nothing was asked'));
    let rest = chunk;
    for (let end = rest.indexOf(0); end >= 0; end = rest.indexOf(0)) {
      job.parts.at(-1)?.push(rest.subarray(0, end));
      job.parts.push([]);
      rest = rest.subarray(end + 1);
    }
    job.parts.at(-1)?.push(rest);
    job.bytes += chunk.length;
    if (job.onLine !== undefined) job.bytes = passLines(job.parts[0] ?? [], job.onLine);
    if (job.bytes > outputBytesMax)
      return this.kill(new ClusterError('exhausted', `more than ${outputBytesMax} bytes of output`));
    if (job.parts.length <= 3) return;
    const [output = '', code, errors = ''] = job.parts.map((part) => Buffer.concat(part).toString());
    this.#job = undefined;
    job.result.resolve({ output, code: Number(code), errors });
  }

  #close(reason: ClusterError): void {
    if (!this.#isAlive) return;
    this.#isAlive = false;
    closeSync(this.#input);
    this.#job?.result.reject(reason);
    this.#job = undefined;
  }
}

/** Takes whole lines out of `output`. Returns how many bytes stay. */
function passLines(output: Buffer[], onLine: (line: string) => void): number {
  const text = Buffer.concat(output);
  const end = text.lastIndexOf('\n') + 1;
  output.splice(0, output.length, text.subarray(end));
  for (const line of text.toString('utf8', 0, end).split('\n').slice(0, -1)) onLine(line);
  return text.length - end;
}

/** An unlinked file on tmpfs: writes never wait for a disk, and nothing is left behind. */
function openInput(): number {
  const path = join(existsSync('/dev/shm') ? '/dev/shm' : tmpdir(), `tscluster-${randomUUID()}`);
  const file = openSync(path, 'wx+', 0o600);
  unlinkSync(path);
  return file;
}
