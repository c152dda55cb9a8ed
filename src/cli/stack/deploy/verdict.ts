/** Reads the outcome that the leader stores for a deploy, by which the command exits. */

import { printable } from '../../../lib/text.ts';
import type { ApiDeploy } from '../../../model/messages/stack-history.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../failure.ts';
import { printClosedRoutes } from '../../route/announce.ts';
import { type DeployJudge, type DeployState, overtakenText } from '../../service/wait/deploy-state.ts';
import type { WaitOptions } from '../../service/wait/progress.ts';
import type { Target } from '../../service/wait/target.ts';
import { describeWayBack } from '../../service/wait/ways-out.ts';
import { hasEndedBy, type TimeLimit, waitUntil } from '../../waiting.ts';

/** Each read of the history looks at every service, so a large stack is polled less often. */
const pollMs = 200;
const pollMsPerService = 2;
/** How long the leader gets to store an outcome that is plain to see. */
const storeMs = 30_000;

interface Subject {
  readonly stack: string;
  /** The deploy's number in the history. Undefined: it has changed nothing, and has no entry. */
  readonly entry: number | undefined;
  readonly targets: readonly Target[];
  readonly limit: TimeLimit;
}

export class StoredVerdict implements DeployJudge {
  readonly #ctx: Context;
  readonly #subject: Subject;
  readonly #pollMs: number;
  #state: DeployState | undefined;
  #dueAt = Number.NEGATIVE_INFINITY;

  constructor(ctx: Context, subject: Subject) {
    this.#ctx = ctx;
    this.#subject = subject;
    this.#pollMs = Math.max(pollMs, subject.targets.length * pollMsPerService);
  }

  async look(): Promise<DeployState | undefined> {
    if (this.#ctx.clock.monotonic() >= this.#dueAt) await this.#read();
    return this.#state;
  }

  /** Whether the last look has named the service as a cause. */
  blames(name: string): boolean {
    return this.#state?.failures.has(name) === true;
  }

  async awaitVerdict(hasFailed: boolean): Promise<DeployState | undefined> {
    const { clock } = this.#ctx;
    const { stack, entry, limit } = this.#subject;
    if (entry === undefined) return undefined;
    let since = clock.monotonic();
    const wait = { see: `tscluster stack history ${stack}`, limit, pollMs: this.#pollMs };
    await waitUntil(this.#ctx, wait, async () => {
      const { Outcome, IsOpen, IsUnstored } = (await this.#read()) ?? {};
      if (IsOpen && !hasFailed) since = clock.monotonic();
      const isPending = IsUnstored || (IsOpen && !(hasFailed && Outcome === 'failed'));
      return !isPending || clock.monotonic() - since >= storeMs;
    }).catch((error: unknown) => {
      if (!hasEndedBy(error, 'timeout')) throw error;
    });
    return this.#state;
  }

  /**
   * Waits for the verdict on a deploy whose tasks all run, and reports a failure. Returns whether
   * the deploy has worked. Undefined: there is no verdict, as for a stopped stack.
   */
  async confirm(options: WaitOptions & { readonly worked: readonly string[] }): Promise<boolean | undefined> {
    const ctx = this.#ctx;
    const state = await this.awaitVerdict(false);
    if (state?.hasWorked) return true;
    if (state === undefined || (state.failures.size === 0 && !state.isOvertaken)) return undefined;
    const names = [...state.failures.keys()];
    const wayBack = await options.onFailure?.(state.isOvertaken ? [] : names);
    const told = names.length === 0 ? [] : await printClosedRoutes(ctx, names, options);
    const lines = [
      ...[...state.failures].flatMap(([name, message]) => (told.includes(name) ? [] : `${name}: Error: ${message}`)),
      ...(names.length === 0 ? [`Error: ${overtakenText}`] : []),
      ...(wayBack === undefined ? [] : [describeWayBack(wayBack)]),
    ];
    for (const line of lines) ctx.stderr.write(`${printable(line)}\n`);
    ctx.fail(exitCodes.failure);
    return false;
  }

  async #read(): Promise<ApiDeploy | undefined> {
    const { stack, entry, targets } = this.#subject;
    const deploys = await (await this.#ctx.client()).services.listDeploys(stack);
    const deploy = deploys.find(({ Number, IsPresent }) => (entry === undefined ? IsPresent : Number === entry));
    this.#dueAt = this.#ctx.clock.monotonic() + this.#pollMs;
    this.#state = deploy && (entry === undefined ? readRepeated(deploy, targets) : readState(deploy));
    return deploy;
  }
}

function readState(deploy: ApiDeploy): DeployState {
  const { Outcome, Causes = [], Message = 'it has failed', Failures } = deploy;
  // A deploy that 0.9.0 has judged has a text only for its first cause.
  const failures =
    Failures ?? Causes.map((Service, at) => ({ Service, Message: at === 0 ? Message : 'it has failed' }));
  return {
    hasWorked: Outcome === 'worked',
    isOpen: deploy.IsOpen === true,
    isOvertaken: deploy.IsOvertaken === true || deploy.IsPresent !== true,
    failures: new Map(Outcome === 'failed' ? failures.map((one) => [one.Service, one.Message]) : []),
  };
}

/**
 * A deploy that has changed nothing has no entry, so this reads that of the last deploy. A failure
 * there does not count for a service that has rolled back since: this file may be the one from
 * before the failure.
 */
function readRepeated(deploy: ApiDeploy, targets: readonly Target[]): DeployState {
  const counted = new Set(
    targets.flatMap(({ ref, before }) => (before?.UpdateStatus?.State?.startsWith('rollback') ? [] : ref)),
  );
  const failures = new Map([...readState(deploy).failures].filter(([name]) => counted.has(name)));
  return { hasWorked: false, isOpen: false, isOvertaken: false, failures };
}
