/** Questions asked from inside network namespaces. */
import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';

const script = fileURLToPath(new URL('./probe.mjs', import.meta.url));

/** `silent`: nobody should answer, so nobody is waited for long. */
export type Probe =
  | { readonly kind: 'http' | 'udp'; readonly host: string; readonly port: number; readonly silent?: true }
  | { readonly kind: 'dns'; readonly name: string; readonly type: 'A' | 'AAAA' | 'PTR' };
/** A body, or an error's code; of names the sorted addresses. */
export type Answer = string | readonly string[];

interface Prober {
  readonly child: ChildProcess;
  readonly answers: AsyncIterator<string>;
  /** Ends with the questions asked so far. */
  asked: Promise<unknown>;
}

/**
 * A process for each namespace, which stays for the next questions: starting one takes as much of
 * the machine as a hundred answers. A place is what `nsenter` gets; undefined is this process's own
 * namespace.
 */
export class Probers {
  readonly #all = new Map<string | undefined, Prober>();

  ask(place: string | undefined, questions: readonly Probe[], limitMs: number): Promise<readonly Answer[]> {
    const prober = this.#all.get(place) ?? start(place);
    this.#all.set(place, prober);
    const answered = prober.asked.then(async () => {
      prober.child.stdin?.write(`${JSON.stringify({ limitMs, questions })}\n`);
      const { value, done } = await prober.answers.next();
      if (done === true) throw new Error(`nobody asks in ${place ?? 'this namespace'} any more`);
      return JSON.parse(value) as Answer[];
    });
    prober.asked = answered.catch(() => this.#all.delete(place));
    return answered;
  }

  /** Ends the others: a namespace lives as long as a process in it. */
  keep(places: ReadonlySet<string | undefined>): void {
    for (const [place, { child }] of this.#all) {
      if (places.has(place)) continue;
      this.#all.delete(place);
      child.stdin?.end();
    }
  }
}

function start(place: string | undefined): Prober {
  const node = [process.execPath, script];
  const [program = '', ...args] = place === undefined ? node : ['nsenter', `--net=${place}`, ...node];
  const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  child.on('error', () => {});
  child.stdin.on('error', () => {});
  const answers = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return { child, answers, asked: Promise.resolve() };
}
