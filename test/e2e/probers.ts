/** Probes sent from inside network namespaces. */
import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';

const script = fileURLToPath(new URL('./probe.mjs', import.meta.url));

/** `silent`: no response is expected, so the timeout is short. */
export type Probe =
  | { readonly kind: 'http' | 'udp'; readonly host: string; readonly port: number; readonly silent?: true }
  | { readonly kind: 'dns'; readonly name: string; readonly type: 'A' | 'AAAA' | 'PTR' };
/** A body or an error code; for DNS probes, the sorted addresses. */
export type Answer = string | readonly string[];

interface Prober {
  readonly child: ChildProcess;
  readonly answers: AsyncIterator<string>;
  /** Settles when all probes sent so far have completed. */
  asked: Promise<unknown>;
}

/**
 * Keeps one prober process per namespace, since starting one costs as much as a hundred probes.
 * `netns` is the argument for `nsenter`; undefined means this process's namespace.
 */
export class Probers {
  readonly #all = new Map<string | undefined, Prober>();

  ask(netns: string | undefined, questions: readonly Probe[], limitMs: number): Promise<readonly Answer[]> {
    const prober = this.#all.get(netns) ?? start(netns);
    this.#all.set(netns, prober);
    const answered = prober.asked.then(async () => {
      prober.child.stdin?.write(`${JSON.stringify({ limitMs, questions })}\n`);
      const { value, done } = await prober.answers.next();
      if (done === true) throw new Error(`nobody asks in ${netns ?? 'this namespace'} any more`);
      return JSON.parse(value) as Answer[];
    });
    prober.asked = answered.catch(() => this.#all.delete(netns));
    return answered;
  }

  /** Stops the probers of all other namespaces, which they would otherwise keep alive. */
  keep(namespaces: ReadonlySet<string | undefined>): void {
    for (const [netns, { child }] of this.#all) {
      if (namespaces.has(netns)) continue;
      this.#all.delete(netns);
      child.stdin?.end();
    }
  }
}

function start(netns: string | undefined): Prober {
  const node = [process.execPath, script];
  const [program = '', ...args] = netns === undefined ? node : ['nsenter', `--net=${netns}`, ...node];
  const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  child.on('error', () => {});
  child.stdin.on('error', () => {});
  const answers = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return { child, answers, asked: Promise.resolve() };
}
