/** Lets `test:all` go on where it stopped. A record has a line for each file that has passed. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Reporter, TestModule, Vitest } from 'vitest/node';
import { findReasonToSkip } from './skips.ts';

interface Passed {
  readonly project: string;
  readonly file: string;
  readonly seconds: number;
}

/** Hashes the files that git does not ignore, committed or not. It writes nothing into `.git`. */
export function hashTree(root: string): string {
  const list = ['-c', 'safe.directory=*', 'ls-files', '-z', '--cached', '--others', '--exclude-standard'];
  const names = execFileSync('git', list, { cwd: root, encoding: 'utf8' }).split('\0').filter(Boolean).sort();
  const hash = createHash('sha256');
  for (const name of names) {
    const path = join(root, name);
    const stats = statSync(path, { throwIfNoEntry: false });
    if (stats?.isFile()) hash.update(`${name}\0${stats.mode & 0o100} ${stats.size}\0`).update(readFileSync(path));
  }
  return hash.digest('hex').slice(0, 16);
}

export function readPassed(record: string | undefined): readonly Passed[] {
  if (record === undefined || !existsSync(record)) return [];
  return (readFileSync(record, 'utf8').match(/.+/g) ?? []).map((line) => JSON.parse(line));
}

/** Saves after each file, since a run may be killed. */
export class Progress implements Reporter {
  readonly #record: string;
  readonly #earlier: readonly Passed[];
  readonly #passed: TestModule[] = [];
  #vitest: Vitest | undefined;

  constructor(record: string) {
    this.#record = record;
    this.#earlier = readPassed(record);
  }

  onInit(vitest: Vitest): void {
    this.#vitest = vitest;
  }

  onTestModuleEnd(module: TestModule): void {
    const tests = [...module.children.allTests()];
    const isWhole = tests.every((test) => test.result().state === 'passed' || findReasonToSkip(test) !== undefined);
    // An error that names no file may come from any that had not ended by then.
    const isInDoubt = this.#listBlamed().includes(undefined);
    if (module.state() === 'passed' && isWhole && !isInDoubt) this.#passed.push(module);
    this.#save();
  }

  onTestRunEnd(): void {
    this.#save();
  }

  /** Lists the files of unhandled errors. These fail the run, although the files count as passed. */
  #listBlamed(): readonly (string | undefined)[] {
    const errors = (this.#vitest?.state.getUnhandledErrors() ?? []) as { VITEST_TEST_PATH?: string }[];
    return errors.map((error) => error.VITEST_TEST_PATH);
  }

  #save(): void {
    const blamed = this.#listBlamed();
    const clean = this.#passed.filter(({ moduleId }) => !blamed.includes(moduleId));
    const passed = clean.map((module) => ({
      project: module.project.name,
      file: module.relativeModuleId,
      seconds: Math.round(module.diagnostic().duration / 1000),
    }));
    const lines = [...this.#earlier, ...passed].map((one) => `${JSON.stringify(one)}\n`);
    writeFileSync(`${this.#record}.new`, lines.join(''));
    renameSync(`${this.#record}.new`, this.#record);
  }
}
