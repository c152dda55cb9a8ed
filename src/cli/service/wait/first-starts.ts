/**
 * Follows the leader's verdict on databases whose first start was interrupted. A wait forgives
 * other failed tasks, but here the next task may be healthy on a half-made database.
 */

import type { ApiService } from '../../../client/index.ts';
import { capitalize, printable } from '../../../lib/text.ts';
import { problemsIn } from '../../../model/problem.ts';
import type { Context } from '../../context.ts';
import type { Outcome } from './outcome.ts';
import type { Target } from './target.ts';

export class FirstStarts {
  /** The names of the databases that have failed this way. */
  readonly incomplete: string[] = [];
  /** By service: the command has caused the tasks created since then, by the leader's clock. */
  readonly #writtenAt = new Map<Outcome, number>();
  readonly #isDeploy: boolean;

  constructor(isDeploy: boolean) {
    this.#isDeploy = isDeploy;
  }

  /**
   * Fails the outcome if the command has begun the interrupted start, or has created or deployed a
   * change of its database. Other commands go through, since they may be part of a repair.
   */
  failIfInterrupted(outcome: Outcome): void {
    const { service, target, verdict } = outcome;
    if (service === undefined) return;
    const writtenAt = this.#writtenAt.getOrInsertComputed(outcome, () => findWriteTime(target, service));
    const leaders = service.ServiceStatus?.Verdict;
    if (leaders?.Reason !== 'first-start') return;
    if (leaders.At < writtenAt && !(this.#isDeploy && target.isUnchanged !== true)) return;
    this.incomplete.push(outcome.name);
    outcome.hasFailedForGood = true;
    if (typeof verdict !== 'object') outcome.fail(leaders.Message);
  }

  /**
   * Prints what each interrupted start has left, and the ways on. Only a deploy also warns of those
   * from before the command.
   */
  async report(ctx: Context): Promise<void> {
    const { services } = await ctx.client();
    for (const [{ service, verdict }, writtenAt] of this.#writtenAt) {
      if (service === undefined) continue;
      // The rollback that ends a failed update may itself interrupt a first start.
      const latest =
        typeof verdict === 'object'
          ? await services.inspect(service.ID, { status: true }).catch(() => service)
          : service;
      for (const { code, since = 0, outline } of problemsIn(latest)) {
        if (code !== 'first-start-cut' || outline === undefined || (since < writtenAt && !this.#isDeploy)) continue;
        const ways = outline.ways.flatMap(({ text, steps }) => [
          `  ${capitalize(text)}:`,
          ...steps.map(({ run }) => `      ${run}`),
        ]);
        for (const line of [`WARNING: ${outline.summary}.`, ...ways]) ctx.stderr.write(`${printable(line)}\n`);
      }
    }
  }
}

/**
 * Finds when the command wrote the service, from the first poll after the write. Returns Infinity
 * if the command has started no task. The leader may have written the service again since, so the
 * earliest new time counts.
 */
function findWriteTime({ before, isNew, isUnchanged, slots }: Target, service: ApiService): number {
  if (isNew === true) return 0;
  if (before === undefined || isUnchanged === true || slots !== undefined || service.Stopped)
    return Number.POSITIVE_INFINITY;
  const { UpdatedAt, UpdateStatus, TsCluster } = service;
  const times = [Date.parse(UpdatedAt), Date.parse(UpdateStatus?.StartedAt ?? ''), TsCluster?.Deployed?.At ?? 0];
  return Math.min(...times.filter((at) => at > Date.parse(before.UpdatedAt)));
}
