/**
 * Judges the databases whose first start this command has begun. A wait forgives other failed
 * tasks, but here the next task is healthy on a half-made database.
 */

import type { ApiService, ApiTask } from '../../../client/index.ts';
import { defined } from '../../../lib/defined.ts';
import { capitalize, printable } from '../../../lib/text.ts';
import { stackLabel } from '../../../model/services/labels.ts';
import { describeCutStart } from '../../../model/volumes/first-start.ts';
import type { Context } from '../../context.ts';
import { nodeName } from '../../output/tasks.ts';
import type { Outcome, Target } from './outcome.ts';

interface Seen {
  /** The command has caused the tasks that were created since then, by the leader's clock. */
  readonly since: number;
  /** The tasks whose first start was cut short, by id. The service's history may soon drop them. */
  readonly cut: Map<string, ApiTask>;
}

export class FirstStarts {
  /** The names of the services whose init scripts may not have finished. */
  readonly incomplete: string[] = [];
  readonly #seen = new Map<Outcome, Seen>();

  /** Fails the outcome if the leader fails a first start that this command has begun. */
  judge(outcome: Outcome, tasks: readonly ApiTask[]): void {
    const { service, verdict } = outcome;
    const { Reason, Message = '' } = service?.ServiceStatus?.Verdict ?? {};
    if (this.#note(outcome, tasks).length === 0 || Reason !== 'first-start') return;
    this.incomplete.push(outcome.name);
    outcome.hasFailedForGood = true;
    if (typeof verdict !== 'object') outcome.fail(Message);
  }

  /** Prints what each first start that was cut short has left behind, and how to begin anew. */
  async report(ctx: Context): Promise<void> {
    const client = await ctx.client();
    for (const outcome of this.#seen.keys()) {
      const { service, verdict } = outcome;
      if (service === undefined) continue;
      // A rollback hides the tasks of the failed spec from the wait, and may itself cut a first
      // start short.
      const all = typeof verdict === 'object' ? await client.tasks.list({ service: [service.ID] }).catch(() => []) : [];
      for (const { NodeID = '', Status } of this.#note(outcome, all)) {
        const { Target: target = '', Volume: volume, HasScripts: hasScripts } = Status.FirstStart ?? {};
        const { summary, way, commands } = describeCutStart({
          service: service.Spec.Name,
          isInStack: service.Spec.Labels[stackLabel] !== undefined,
          node: await client.nodes.inspect(NodeID).then(nodeName, () => NodeID),
          firstStart: { target, ...defined({ volume, hasScripts }) },
        });
        const lines = [`WARNING: ${summary}.`, `  ${capitalize(way)}:`, ...commands.map((run) => `      ${run}`)];
        for (const line of lines) ctx.stderr.write(`${printable(line)}\n`);
      }
    }
  }

  /**
   * Records and returns the service's tasks whose first start this command has begun, and which
   * were cut short.
   */
  #note(outcome: Outcome, tasks: readonly ApiTask[]): readonly ApiTask[] {
    if (outcome.service === undefined) return [];
    const seen = this.#seen.get(outcome) ?? { since: findWriteTime(outcome.target, outcome.service), cut: new Map() };
    this.#seen.set(outcome, seen);
    for (const task of tasks)
      if (task.Status.FirstStart?.State === 'cut' && Date.parse(task.CreatedAt) >= seen.since)
        seen.cut.set(task.ID, task);
    return [...seen.cut.values()];
  }
}

/**
 * Finds when the command wrote the service, from the first poll after the write. Returns Infinity
 * if the command has started no task. The leader may have written the service again since, so the
 * earliest new time counts.
 */
function findWriteTime({ before, isUnchanged, slots }: Target, service: ApiService): number {
  if (isUnchanged === true || slots !== undefined || service.Stopped) return Number.POSITIVE_INFINITY;
  if (before === undefined) return 0;
  const { UpdatedAt, UpdateStatus, TsCluster } = service;
  const times = [Date.parse(UpdatedAt), Date.parse(UpdateStatus?.StartedAt ?? ''), TsCluster?.Deployed?.At ?? 0];
  return Math.min(...times.filter((at) => at > Date.parse(before.UpdatedAt)));
}
