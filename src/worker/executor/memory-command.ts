/** Exec for in-memory containers: `cat`, and the commands of `script.ts`. */
import type { Clock } from '../../lib/clock.ts';
import { ClusterError } from '../../lib/errors.ts';
import { Signal } from '../../lib/signal.ts';
import type { ExecOptions, Execution } from './port.ts';
import { play, stepsOf } from './script.ts';

/** Docker's code for a process that was killed. */
const killedCode = 137;

export interface CommandHost {
  readonly clock: Clock;
  readonly pid: number;
  /** Aborts when the container ends. */
  readonly ended: AbortSignal;
}

/** Starts a simulated command. Errors: `failed_precondition` for a program that is not there. */
export function startCommand(options: ExecOptions, { clock, pid, ended }: CommandHost): Execution {
  const { args, terminal, input, output } = options;
  const steps = stepsOf(args);
  if (steps === undefined && args[0] !== 'cat') {
    const text = `exec: "${args[0]}": executable file not found in $PATH: a container in memory has only cat, echo, exit, false, sleep and true`;
    throw new ClusterError('failed_precondition', text);
  }
  const [stdin, stdout, stderr] = [new MemoryPipe(), new MemoryPipe(), new MemoryPipe()];
  const exitCode = Promise.withResolvers<number>();
  const own = new AbortController();
  const kill = () => exit(killedCode);
  const exit = (code: number) => {
    exitCode.resolve(code);
    ended.removeEventListener('abort', kill);
    for (const pipe of [stdin, stdout, stderr]) pipe.end();
    own.abort();
  };
  if (ended.aborted) kill();
  ended.addEventListener('abort', kill);
  const write = (text: string, stream = 'stdout') =>
    (stream === 'stdout' || terminal ? stdout : stderr).write(Buffer.from(text));
  if (!input) stdin.end();
  if (!output) for (const pipe of [stdout, stderr]) pipe.end();
  if (steps !== undefined) void play(steps, { ended: own.signal, write, exit }, clock);
  else void copy(stdin, stdout).then(() => exit(0));
  return {
    pid,
    stdout,
    stderr,
    exitCode: exitCode.promise,
    write: async (bytes) => stdin.write(bytes),
    endInput: async () => stdin.end(),
    resize: async () => {},
    release: () => {
      if (output || terminal) kill();
    },
  };
}

async function copy(from: AsyncIterable<Uint8Array>, to: MemoryPipe): Promise<void> {
  for await (const bytes of from) to.write(bytes);
}

class MemoryPipe implements AsyncIterable<Uint8Array> {
  readonly #changed = new Signal();
  readonly #chunks: Uint8Array[] = [];
  #hasEnded = false;

  write(bytes: Uint8Array): void {
    if (this.#hasEnded) return;
    this.#chunks.push(bytes);
    this.#changed.notify();
  }

  end(): void {
    this.#hasEnded = true;
    this.#changed.notify();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array> {
    for (;;) {
      const chunk = this.#chunks.shift();
      if (chunk !== undefined) yield chunk;
      else if (this.#hasEnded) return;
      else await this.#changed.next();
    }
  }
}
