/** Runs the health check of one container, until the container is unhealthy or has ended. */
import { join } from 'node:path';
import { isKind, messageOf } from '../../../lib/errors.ts';
import { type HealthResult, healthResultsMax } from '../../../model/messages/node-stream.ts';
import { formatDuration } from '../../../model/values/duration.ts';
import type { ProbeListener, Verdict } from '../../executor/port.ts';
import type { ExecutorContext } from '../context.ts';
import { execute } from '../exec/process.ts';
import { findShellProgram } from './check-program.ts';
import type { FirstStartWatch } from './first-start.ts';
import { type HealthPlan, watchHealth } from './health.ts';
import { captureOutput } from './probe-output.ts';

export interface CheckedContainer {
  readonly id: string;
  /** Settles when the process has ended. */
  readonly ended: () => Promise<unknown>;
  readonly onUnhealthy: (verdict: Verdict) => void;
  /**
   * Called before `onUnhealthy`, if no check has passed and the last one did not find this program.
   */
  readonly onMissingProgram: (program: string) => Promise<void>;
  /** Aborts when monitoring stops. */
  readonly stopped: AbortSignal;
}

const missingExitCode = 127;
const notExecutableExitCode = 126;

export class ContainerHealth {
  listener: ProbeListener | undefined;
  readonly #context: ExecutorContext;
  readonly #container: CheckedContainer;
  #healthy: Promise<void> | undefined;
  #lastProbe = '';
  /** The runtime could not start the last probe. */
  #isUnstarted = false;
  readonly #log = { failingStreak: 0, results: [] as readonly HealthResult[] };

  constructor(context: ExecutorContext, container: CheckedContainer) {
    this.#context = context;
    this.#container = container;
  }

  /** Starts the checks once; resolves when first healthy. */
  watch(plan: HealthPlan, firstStart?: FirstStartWatch): Promise<void> {
    this.#healthy ??= this.#check(plan, firstStart);
    return this.#healthy;
  }

  async #probe(
    { args, timeoutMs }: HealthPlan,
    firstStart: FirstStartWatch | undefined,
    signal: AbortSignal,
  ): Promise<number> {
    const { clock, states, pauses } = this.#context;
    const { id } = this.#container;
    const outputPipe = join(states.home(id), 'probe');
    const startedAt = clock.now();
    // A full disk must not make the container unhealthy.
    const finish = await captureOutput(clock, outputPipe).catch(() => undefined);
    let failure: string | undefined;
    this.#isUnstarted = false;
    const limit = { timeoutMs, signal, ...(finish && { outputPipe }) };
    const run = async (): Promise<number> => {
      const code = await execute(this.#context, id, args, limit);
      if (code !== 0 || firstStart?.runsTemporaryServer !== true) return code;
      failure = 'the check passes, but the database still runs its init scripts';
      return 1;
    };
    const exitCode = await pauses.probe(id, run).catch(async (error: unknown) => {
      if (isKind(error, 'unavailable')) {
        await finish?.();
        throw error;
      }
      const tooLong = `Health check exceeded timeout (${formatDuration(timeoutMs * 1e6)})`;
      this.#isUnstarted = !isKind(error, 'deadline');
      failure = this.#isUnstarted ? messageOf(error) : tooLong;
      return -1;
    });
    const printed = (await finish?.()) ?? '';
    // The end of the container has killed the probe, so its result is not recorded.
    if (signal.aborted) return exitCode;
    this.#lastProbe = `${printed.trimEnd()}\n(${failure ?? `exit code ${exitCode}`})`.trimStart();
    const output = [failure, printed].filter(Boolean).join(': ');
    const results = [...this.#log.results, { startedAt, endedAt: clock.now(), exitCode, output }];
    this.#log.results = results.slice(-healthResultsMax);
    this.listener?.(exitCode === 0 ? undefined : this.#lastProbe);
    return exitCode;
  }

  /**
   * Returns the health check's program if the container lacks it. For a shell command it asks the
   * container's own shell, which knows its built-in commands and what was installed since the
   * start.
   */
  async #findMissingProgram({ args, timeoutMs }: HealthPlan, signal: AbortSignal): Promise<string | undefined> {
    if (this.#isUnstarted) return args[0];
    const called = findShellProgram(args);
    if (called === undefined) return undefined;
    const { id } = this.#container;
    // The process gets no output, and a write that fails would read as a missing program.
    const question = [...called.shell, `command -v ${called.program} >/dev/null || exit ${missingExitCode}`];
    const ask = () => execute(this.#context, id, question, { timeoutMs, signal });
    const exitCode = await this.#context.pauses.probe(id, ask).catch(() => undefined);
    return exitCode === missingExitCode ? called.program : undefined;
  }

  /**
   * Whether to spare a database that fails its checks during its first start. A check that cannot
   * run would never pass, so such a check spares nothing.
   */
  async #spare(plan: HealthPlan, signal: AbortSignal): Promise<boolean> {
    const exitCode = this.#log.results.at(-1)?.exitCode;
    if (exitCode === missingExitCode || exitCode === notExecutableExitCode) return false;
    if ((await this.#findMissingProgram(plan, signal)) !== undefined) return false;
    this.listener?.(this.#lastProbe, true);
    return true;
  }

  #check(plan: HealthPlan, firstStart: FirstStartWatch | undefined): Promise<void> {
    const { clock, log, healthLogs } = this.#context;
    const { id, ended, onUnhealthy, onMissingProgram, stopped } = this.#container;
    const until = new AbortController();
    const stop = () => until.abort();
    stopped.addEventListener('abort', stop, { once: true });
    ended().then(stop, stop);
    // The results stay as long as the task is in the history.
    if (!stopped.aborted) healthLogs.set(id, this.#log);
    stopped.addEventListener('abort', () => healthLogs.delete(id), { once: true });
    return new Promise((resolve) => {
      let hasPassed = false;
      const condemn = async () => {
        const missing = hasPassed ? undefined : await this.#findMissingProgram(plan, until.signal);
        if (missing !== undefined) await onMissingProgram(missing);
        if (!until.signal.aborted) onUnhealthy({ at: clock.now(), probe: this.#lastProbe });
      };
      const report = (health: string) => {
        log.info('container health', { task: id, health });
        if (health !== 'healthy') return void condemn();
        hasPassed = true;
        resolve(firstStart?.notePassedCheck());
      };
      const probe = (_timeoutMs: number, signal: AbortSignal) => this.#probe(plan, firstStart, signal);
      const count = (failures: number) => {
        this.#log.failingStreak = failures;
      };
      const spare = async () => firstStart?.isOpen === true && this.#spare(plan, until.signal);
      watchHealth({ clock, plan, probe, count, report, spare }, until.signal).catch((error: unknown) => {
        if (!until.signal.aborted) log.warn('checking health', { task: id, error: messageOf(error) });
      });
    });
  }
}
