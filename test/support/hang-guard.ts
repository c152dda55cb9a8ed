/**
 * The runner of all tests. It ends the two kinds of hang that vitest's limits miss: a file that
 * never finishes loading, and a loop that lets no timer run. It also gives slow files their limits.
 */
import { once } from 'node:events';
import { relative } from 'node:path';
import { clearTimeout, setInterval, setTimeout } from 'node:timers';
import { Worker } from 'node:worker_threads';
import { type RunnerTestCase, type RunnerTestFile, type RunnerTestSuite, TestRunner } from 'vitest';
import { findOwnLimitMs } from './time-limits.ts';

/** What the process works on, and for how long it may give no sign of life. */
interface Work {
  readonly name: string;
  readonly limitMs: number;
}

/** Each message starts the limit anew. It writes by itself, since `console` would need the blocked thread. */
const watchdogProgram = `
  let timer;
  require('node:worker_threads').parentPort.on('message', ({ name, limitMs }) => {
    clearTimeout(timer);
    timer = setTimeout(() => {
      require('node:fs').writeSync(2, 'hung: ' + name + ': it has blocked its process for ' + limitMs + ' ms\\n');
      process.kill(process.pid, 'SIGKILL');
    }, limitMs);
  });`;

const beatMs = 250;

/** A thread that kills this process, and names its work, once the event loop has stood still for the work's limit. */
class Watchdog {
  readonly #thread = new Worker(watchdogProgram, { eval: true, execArgv: [] });
  /** A test that counts open files must not see the thread open its own. */
  readonly ready = once(this.#thread, 'online').then(() => this.#thread.unref());
  #work: Work | undefined;

  constructor() {
    setInterval(() => this.#beat(), beatMs).unref();
  }

  watch(name: string, limitMs: number): void {
    this.#work = { name, limitMs };
    this.#beat();
  }

  #beat(): void {
    if (this.#work !== undefined) this.#thread.postMessage(this.#work);
  }
}

/** Files that share a process share its watchdog. */
let watchdog: Watchdog | undefined;

export default class HangGuard extends TestRunner {
  readonly #watchdog = (watchdog ??= new Watchdog());
  readonly #usualLimits = { testTimeout: this.config.testTimeout, hookTimeout: this.config.hookTimeout };

  /** Vitest reads the limits while a file declares its tests and hooks. */
  override async importFile(...args: Parameters<TestRunner['importFile']>): Promise<unknown> {
    const file = relative(this.config.root, args[0]);
    const ownMs = findOwnLimitMs(file);
    Object.assign(this.config, ownMs === undefined ? this.#usualLimits : { testTimeout: ownMs, hookTimeout: ownMs });
    const { hookTimeout } = this.config;
    await this.#watchdog.ready;
    this.#watchdog.watch(file, hookTimeout);
    const { promise: late, reject } = Promise.withResolvers<never>();
    const timer = setTimeout(() => reject(new Error(`Loading timed out in ${hookTimeout}ms.`)), hookTimeout);
    try {
      return await Promise.race([super.importFile(...args), late]);
    } finally {
      clearTimeout(timer);
    }
  }

  override onBeforeRunSuite(suite: RunnerTestSuite): Promise<void> {
    this.#watchdog.watch(suite.fullName, this.config.hookTimeout);
    return super.onBeforeRunSuite(suite);
  }

  override onBeforeRunTask(test: RunnerTestCase): Promise<void> {
    this.#watchdog.watch(test.fullName, Math.max(test.timeout, this.config.hookTimeout));
    return super.onBeforeRunTask(test);
  }

  override onAfterRunTask(test: RunnerTestCase): void {
    this.#watchdog.watch((test.suite ?? test.file).fullName, this.config.hookTimeout);
    super.onAfterRunTask(test);
  }

  override onAfterRunSuite(suite: RunnerTestSuite): Promise<void> {
    this.#watchdog.watch((suite.suite ?? suite.file).fullName, this.config.hookTimeout);
    return super.onAfterRunSuite(suite);
  }

  override onAfterRunFiles(files: RunnerTestFile[]): void {
    Object.assign(this.config, this.#usualLimits);
    super.onAfterRunFiles(files);
  }
}
