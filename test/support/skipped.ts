/** Runs no test and lists each as skipped: for the suites that this machine cannot run. */
import { TestRunner } from 'vitest';

const noTest = /(?!)/;

export default class SkippingRunner extends TestRunner {
  constructor(config: ConstructorParameters<typeof TestRunner>[0]) {
    super({ ...config, testNamePattern: noTest });
  }
}
