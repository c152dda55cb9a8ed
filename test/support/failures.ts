import type { Reporter, TestCase, TestModule, TestSuite } from 'vitest/node';

/**
 * Names each failed test, hook and file at once. Vitest prints the errors only at the end of the
 * run, which an interrupted run never reaches.
 */
export class Failures implements Reporter {
  onTestCaseResult(test: TestCase): void {
    print(`${test.module.relativeModuleId} > ${test.fullName}`, test.result().errors);
  }

  onTestSuiteResult(suite: TestSuite): void {
    print(`${suite.module.relativeModuleId} > ${suite.fullName}`, suite.errors());
  }

  onTestModuleEnd(module: TestModule): void {
    print(module.relativeModuleId, module.errors());
  }
}

function print(name: string, [error]: readonly { readonly message?: string }[] = []): void {
  if (error !== undefined) process.stderr.write(`failed: ${name}: ${String(error.message).split('\n')[0]}\n`);
}
