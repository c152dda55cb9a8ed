import type { Reporter, TestModule } from 'vitest/node';

/**
 * Ends a run with how many tests this machine could not run, why, and the command that runs them.
 */
export class SkippedNote implements Reporter {
  readonly #lacking: string | undefined;

  /** `lacking` is the result of `missingForContainers`. */
  constructor(lacking: string | undefined) {
    this.#lacking = lacking;
  }

  onTestRunEnd(modules: readonly TestModule[]): void {
    const suites = modules.filter((module) => /contract|e2e/.test(module.project.name));
    const count = suites.reduce((sum, module) => sum + [...module.children.allTests('skipped')].length, 0);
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
