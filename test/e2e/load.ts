/**
 * Background requests and DNS queries, sent from this namespace or a container's during a change.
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
   * `netns` is the argument for `nsenter`; undefined means this process's namespace. Each lane
   * sends one request at a time, starting with the first phase.
   */
  constructor(netns: string | undefined, lanes: readonly Lane[]) {
    const node = [process.execPath, script];
    const [program = '', ...args] = netns === undefined ? node : ['nsenter', `--net=${netns}`, ...node];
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

  /** Waits for the requests in flight. Returns all that failed, and the first 200 slow ones. */
  stop(): Promise<readonly Odd[]> {
    this.#child.stdin?.end();
    return this.#report;
  }
}

/** Only the failed requests, not the slow ones. */
export function failuresOf(odd: readonly Odd[]): readonly string[] {
  return odd.flatMap(({ phase, error, ms }) => (error === undefined ? [] : [`${phase}: ${error} after ${ms} ms`]));
}
