/** Runs the parts of the release check in a tree, and keeps their records. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { hashTree } from '../../test/support/progress.ts';
import { dependsOn, type Part } from './parts.ts';
import { type Outcome, planSteps, type Records, type Step } from './plan.ts';

const recordsFile = '.cache/release-check.json';

export class ReleaseCheck {
  readonly #root: string;
  readonly #parts: readonly Part[];
  readonly #print: (line: string) => void;

  constructor(root: string, parts: readonly Part[], print: (line: string) => void) {
    this.#root = root;
    this.#parts = parts;
    this.#print = print;
  }

  /** Prints each part with its state and its last time, in the order of the next run. */
  list(): readonly Step[] {
    const records = this.#readRecords();
    const steps = planSteps(this.#parts, records, (part) => this.#hash(part));
    for (const { part, state } of steps) {
      const seconds = records[part.name]?.seconds;
      const time = seconds === undefined ? '' : `${seconds} s`;
      this.#print(`${part.name.padEnd(9)}${state.padEnd(7)}${time.padStart(7)}  ${part.command}`);
    }
    return steps;
  }

  /** Runs each part that has not passed, also after a failure. Says whether all have passed now. */
  run(): boolean {
    for (const { part, state } of this.list()) if (state !== 'passed') this.#runPart(part);
    this.#print('\n== Result');
    return this.list().every(({ state }) => state === 'passed');
  }

  #runPart(part: Part): void {
    this.#print(`\n== ${part.name}`);
    const key = this.#hash(part);
    const began = performance.now();
    // As in CI, a skipped test or a missing Node.js is a failure.
    const env = { ...process.env, CI: 'true' };
    const { status } = spawnSync('bash', ['-c', part.command], { cwd: this.#root, env, stdio: 'inherit' });
    const seconds = Math.round((performance.now() - began) / 1000);
    if (status === 0 && this.#hash(part) !== key)
      this.#print(`${part.name} has passed, but its files changed meanwhile, so it must run again`);
    else this.#record(part, { key, hasPassed: status === 0, seconds });
  }

  #hash(part: Part): string {
    return hashTree(this.#root, (file) => dependsOn(part, file));
  }

  #readRecords(): Records {
    const path = join(this.#root, recordsFile);
    return existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : {};
  }

  /** Saves after each part, since a run may be killed. */
  #record({ name }: Part, outcome: Outcome): void {
    const path = join(this.#root, recordsFile);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(`${path}.new`, `${JSON.stringify({ ...this.#readRecords(), [name]: outcome }, undefined, 2)}\n`);
    renameSync(`${path}.new`, path);
  }
}
