/**
 * Requests and questions that go on while something changes, from this namespace or from inside a
 * container's.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';

const script = fileURLToPath(new URL('./load.mjs', import.meta.url));

/**
 * `name`: looked up for every request. `expected`: the sorted addresses that every answer must
 * have.
 */
type Lane =
  | { readonly kind: 'http'; readonly host: string; readonly port: number }
  | { readonly kind: 'http'; readonly name: string; readonly port: number }
  | { readonly kind: 'dns'; readonly name: string; readonly expected: readonly string[] };

/** A request that failed, or took longer than 900 ms. Times in ms, `at` since the epoch. */
export interface Odd {
  readonly phase: string;
  readonly at: number;
  readonly ms: number;
  readonly error?: string;
}

export class Load {
  readonly #child: ChildProcess;
  readonly #report: Promise<readonly Odd[]>;
  readonly #answered = new Map<string, () => void>();

  /**
   * `place` is what `nsenter` gets; absent for this process's own namespace. Each lane asks one
   * thing at a time, from the first phase on.
   */
  constructor(place: string | undefined, lanes: readonly Lane[]) {
    const node = [process.execPath, script];
    const [program = '', ...args] = place === undefined ? node : ['nsenter', `--net=${place}`, ...node];
    const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] });
    this.#child = child;
    let last = '';
    createInterface({ input: child.stdout }).on('line', (line) => {
      last = line;
      this.#answered.get(line)?.();
    });
    this.#report = new Promise((resolve, reject) => {
      child.on('error', reject);
      child.on('close', (code) => {
        for (const answered of this.#answered.values()) answered();
        if (code === 0) resolve(JSON.parse(last));
        else reject(new Error(`load: ${code}`));
      });
    });
    this.#report.catch(() => {});
    child.stdin.on('error', () => {});
    child.stdin.write(`${JSON.stringify(lanes)}\n`);
  }

  /**
   * Requests that begin from now on count as of this phase. Resolves once each lane has an answer
   * to one of them.
   */
  phase(name: string): Promise<void> {
    return new Promise((resolve) => {
      this.#answered.set(name, resolve);
      this.#child.stdin?.write(`${name}\n`);
    });
  }

  /** Ends after the requests under way; gives what was odd. */
  stop(): Promise<readonly Odd[]> {
    this.#child.stdin?.end();
    return this.#report;
  }
}

/** What went wrong, not what took long. */
export function failuresOf(odd: readonly Odd[]): readonly string[] {
  return odd.flatMap(({ phase, error, ms }) => (error === undefined ? [] : [`${phase}: ${error} after ${ms} ms`]));
}
