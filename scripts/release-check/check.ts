/** Runs the parts of the release check in a tree, and records their results. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Part } from './parts.ts';
import { computeKey, findPass } from './passes.ts';
import { type Outcome, planSteps, type Records, type Step } from './plan.ts';

const recordsFile = '.cache/release-check.json';

export class ReleaseCheck {
  readonly #root: string;
  readonly #parts: readonly Part[];
  readonly #passesDir: string;
  readonly #print: (line: string) => void;

  constructor(root: string, parts: readonly Part[], passesDir: string, print: (line: string) => void) {
    this.#root = root;
    this.#parts = parts;
    this.#passesDir = passesDir;
    this.#print = print;
  }

  /** Prints each part with its state and its last time, in the order of the next run. */
  list(): readonly Step[] {
    const records = { ...this.#readRecords() };
    const keys = new Map(this.#parts.map((part) => [part, computeKey(this.#root, part)]));
    for (const [part, key] of keys) {
      // If the part has failed here on these very files, a pass of CI only shows that it is flaky.
      const pass = records[part.name]?.key === key ? undefined : findPass(this.#passesDir, part, key);
      if (pass !== undefined) records[part.name] = pass;
    }
    const steps = planSteps(this.#parts, records, (part) => keys.get(part) ?? '');
    for (const { part, state } of steps) {
      const seconds = records[part.name]?.seconds;
      const time = seconds === undefined ? '' : `${seconds} s`;
      this.#print(`${part.name.padEnd(16)}${state.padEnd(7)}${time.padStart(7)}  ${part.command}`);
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
    const key = computeKey(this.#root, part);
    const began = performance.now();
    // As in CI, a skipped test or a missing Node.js is a failure. `scripts/test.ts` resumes by the key.
    const env = { ...process.env, CI: 'true', TESTS_KEY: `${part.name}-${key}` };
    const { status } = spawnSync('bash', ['-c', part.command], { cwd: this.#root, env, stdio: 'inherit' });
    const seconds = Math.round((performance.now() - began) / 1000);
    if (status === 0 && computeKey(this.#root, part) !== key)
      this.#print(`${part.name} has passed, but its files changed meanwhile, so it must run again`);
    else this.#record(part, { key, hasPassed: status === 0, seconds });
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
