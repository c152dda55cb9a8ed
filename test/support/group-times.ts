import { cpus } from 'node:os';
import type { Reporter, TestModule } from 'vitest/node';

interface Moment {
  readonly wallMs: number;
  /** The mean of all cores. */
  readonly idleMs: number;
}

function now(): Moment {
  const all = cpus();
  return { wallMs: performance.now(), idleMs: all.reduce((sum, { times }) => sum + times.idle, 0) / all.length };
}

/** Ends a run with each group's time, and how much of it the machine was busy. */
export class GroupTimes implements Reporter {
  readonly #names: readonly string[];
  readonly #spans = new Map<number, { readonly from: Moment; to: Moment }>();

  /** `names` are in the order of `sequence.groupOrder`. */
  constructor(names: readonly string[]) {
    this.#names = names;
  }

  onTestModuleQueued(module: TestModule): void {
    const group = module.project.config.sequence.groupOrder;
    if (!this.#spans.has(group)) this.#spans.set(group, { from: now(), to: now() });
  }

  onTestModuleEnd(module: TestModule): void {
    const span = this.#spans.get(module.project.config.sequence.groupOrder);
    if (span !== undefined) span.to = now();
  }

  onTestRunEnd(): void {
    for (const [group, { from, to }] of this.#spans) {
      const wallMs = Math.max(1, to.wallMs - from.wallMs);
      const busy = Math.round(100 * (1 - (to.idleMs - from.idleMs) / wallMs));
      // Without /proc, Node.js on Linux lists no cores.
      const load = Number.isNaN(busy) ? '' : ` (cores ${busy} % busy)`;
      process.stdout.write(`time: ${Math.round(wallMs / 1000)} s for ${this.#names[group]}${load}\n`);
    }
  }
}
