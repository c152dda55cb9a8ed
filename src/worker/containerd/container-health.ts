/** The health of one container. An unhealthy one is stopped: the managers replace its task. */
import { join } from 'node:path';
import { isKind, messageOf } from '../../lib/errors.ts';
import type { ExecutorContext } from './context.ts';
import { type HealthPlan, watchHealth } from './health.ts';
import { captureOutput } from './probe-output.ts';
import { execute } from './process.ts';

export interface CheckedContainer {
  readonly id: string;
  /** Settles when the process has ended. */
  readonly ended: () => Promise<unknown>;
  readonly shutdown: () => Promise<void>;
  /** Aborts when monitoring stops. */
  readonly stopped: AbortSignal;
}

export class ContainerHealth {
  readonly #context: ExecutorContext;
  readonly #container: CheckedContainer;
  #healthy: Promise<void> | undefined;
  #isUnhealthy = false;
  #lastProbe = '';

  constructor(context: ExecutorContext, container: CheckedContainer) {
    this.#context = context;
    this.#container = container;
  }

  get failedProbe(): string | undefined {
    return this.#isUnhealthy ? this.#lastProbe : undefined;
  }

  get isUnhealthy(): boolean {
    return this.#isUnhealthy;
  }

  /** Starts the checks once; resolves when first healthy. */
  watch(plan: HealthPlan): Promise<void> {
    this.#healthy ??= this.#check(plan);
    return this.#healthy;
  }

  /** Output needs a pipe, which the probes of a healthy container do without. */
  async #probeWithOutput({ args, timeoutMs }: HealthPlan, signal: AbortSignal): Promise<number> {
    const { clock, states } = this.#context;
    const { id } = this.#container;
    const outputPipe = join(states.home(id), 'probe');
    // A full disk must not make the container unhealthy.
    const finish = await captureOutput(clock, outputPipe).catch(() => undefined);
    const { code, result } = await execute(this.#context, id, args, {
      timeoutMs,
      signal,
      ...(finish && { outputPipe }),
    }).then(
      (exitCode) => ({ code: exitCode, result: `exit code ${exitCode}` }),
      async (error: unknown) => {
        if (!isKind(error, 'unavailable')) return { code: -1, result: messageOf(error) };
        await finish?.();
        throw error;
      },
    );
    this.#lastProbe = `${(await finish?.())?.trimEnd() ?? ''}\n(${result})`.trimStart();
    return code;
  }

  #check(plan: HealthPlan): Promise<void> {
    const { clock, log } = this.#context;
    const { id, ended, shutdown, stopped } = this.#container;
    const until = new AbortController();
    const stop = () => until.abort();
    stopped.addEventListener('abort', stop, { once: true });
    ended().then(stop, stop);
    return new Promise((resolve) => {
      const report = (health: string) => {
        log.info('container health', { task: id, health });
        if (health === 'healthy') return resolve();
        this.#isUnhealthy = true;
        shutdown().catch((error: unknown) => {
          log.warn('stopping an unhealthy container', { task: id, error: messageOf(error) });
        });
      };
      const probe = (timeoutMs: number, signal: AbortSignal, isDecisive: boolean) =>
        isDecisive ? this.#probeWithOutput(plan, signal) : execute(this.#context, id, plan.args, { timeoutMs, signal });
      watchHealth({ clock, plan, probe, report }, until.signal).catch((error: unknown) => {
        if (!until.signal.aborted) log.warn('checking health', { task: id, error: messageOf(error) });
      });
    });
  }
}
