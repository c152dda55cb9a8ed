import { readFileSync } from 'node:fs';
import type { Reporter, TestCase, TestModule } from 'vitest/node';
import { findProgram, programs } from '../../src/worker/system/programs.ts';
import { linuxOnly } from './linux-only.ts';
import type { LeftOut } from './needs.ts';

/** The only tests that CI may skip on Debian. `project` is vitest's, and `title` a part of the test's. */
const allowed: readonly { readonly project: string; readonly title: string; readonly reason: string }[] = [
  {
    project: 'all-contract',
    title: "a renewal comes in the CA's window",
    reason: "Debian 12's Pebble has no renewal information; the run with Debian 13 has it",
  },
  {
    project: 'all-contract',
    title: 'a cut answer is an error',
    reason: "Debian 12's HAProxy cannot, as the manual says; the run with Debian 13 can",
  },
];

/** Ends a run with the tests that it skipped. In CI, one that is not allowed fails the run. */
export class Skips implements Reporter {
  readonly #lacking: string | undefined;
  readonly #leftOut: readonly LeftOut[];
  readonly #isDebian: boolean;

  /** `lacking` is the result of `missingForContainers`. `leftOut` has the files that the run does not even load. */
  constructor(lacking: string | undefined, leftOut: readonly LeftOut[], isDebian: boolean) {
    this.#lacking = lacking;
    this.#leftOut = leftOut;
    this.#isDebian = isDebian;
  }

  onTestRunEnd(modules: readonly TestModule[]): void {
    const skipped = modules.flatMap((module) => [...module.children.allTests('skipped')]);
    if (this.#lacking === 'Linux')
      process.stdout.write(
        `${linuxOnly.length} files of unit tests need Linux, and are skipped: see test/support/linux-only.ts\n`,
      );
    this.#sayWhatIsLacking(skipped);
    const isCi = process.env['CI'] === 'true';
    if (isCi) judge(skipped, this.#isDebian);
    const isQuick = modules.every(({ project }) => /^(unit|quick)/.test(project.name));
    for (const { program, files } of this.#leftOut) {
      // `npm test` neither installs nor needs the peers.
      if (isQuick && programs.some(({ name, use }) => name === program && use === 'peer')) continue;
      const isRefused = isCi && this.#isDebian;
      const verdict = isRefused ? ': NOT ALLOWED in CI on Debian' : '';
      process.stdout.write(`left out, since ${program} is not installed: ${files.join(' ')}${verdict}\n`);
      if (isRefused) process.exitCode = 1;
    }
  }

  #sayWhatIsLacking(skipped: readonly TestCase[]): void {
    const count = skipped.filter((test) => !/unit|sim|slow/.test(test.project.name)).length;
    if (this.#lacking === undefined || count === 0) return;
    const event = process.env['npm_lifecycle_event'] ?? 'test';
    const command = event === 'test' ? 'npm test' : `npm run ${event}`;
    const how =
      this.#lacking === 'root'
        ? `This runs them: sudo ${command}`
        : `On a machine that has it, this runs them: ${command}`;
    process.stdout.write(
      `${count} tests were skipped: they make network namespaces and containers, which needs ${this.#lacking}. ${how}\n`,
    );
  }
}

/** Says why CI may skip this test, if it may. */
export function findReasonToSkip({ project, fullName }: TestCase): string | undefined {
  return allowed.find((one) => one.project === project.name && fullName.includes(one.title))?.reason;
}

/** Names a program that the test's file asks for, and that set-up could not install. */
function findMissingProgram({ module }: TestCase): string | undefined {
  const source = readFileSync(module.moduleId, 'utf8');
  const missing = programs.find(({ name }) => source.includes(`'${name}'`) && findProgram(name) === undefined);
  return missing && `this distribution lacks ${missing.package}`;
}

function judge(skipped: readonly TestCase[], isDebian: boolean): void {
  for (const test of skipped) {
    const reason = findReasonToSkip(test) ?? (isDebian ? undefined : findMissingProgram(test));
    const verdict = reason ?? 'NOT ALLOWED in CI: make it run, or list it in test/support/skips.ts';
    process.stdout.write(`skipped: ${test.module.relativeModuleId} > ${test.fullName}: ${verdict}\n`);
    if (reason === undefined) process.exitCode = 1;
  }
}
