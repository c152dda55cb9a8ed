/** Tells a waiting user which resource is short, since the task's error has only Swarm's words. */
import type { ApiTask, Client } from '../../../client/index.ts';
import { listed } from '../../../lib/listed.ts';
import { plural, printable } from '../../../lib/text.ts';
import type { NodeFit } from '../../../model/messages/explain.ts';

/**
 * How long a task must be without a node before the user is told. Within this time a stopping task
 * frees its room, or the leader reports that the unplaced task waits for that stop.
 */
export const roomMs = 2_500;
const nodesShownMax = 3;

/** Whether no node takes the task, and no other task is stopping to make room for it. */
export function isUnplaced({ Status }: ApiTask): boolean {
  return Status.WaitsFor === 'node' && Status.WaitsForStop === undefined;
}

export class ShortResources {
  /** By task: when to ask why it has no node, by the monotonic clock. */
  readonly #dueAt = new Map<string, number>();
  /** The ids of the services that have been reported. */
  readonly #reported = new Set<string>();

  /**
   * Says which resource the first unplaced task of a service lacks. Returns lines only once for
   * each service.
   */
  async report(client: Client, tasks: readonly ApiTask[], now: number): Promise<readonly string[]> {
    const task = tasks.find(isUnplaced);
    if (task === undefined || this.#reported.has(task.ServiceID)) return [];
    const dueAt = this.#dueAt.get(task.ID) ?? now + roomMs;
    this.#dueAt.set(task.ID, now < dueAt ? dueAt : Number.POSITIVE_INFINITY);
    if (now < dueAt) return [];
    // This is only a hint, so a failure to get it must not end the wait.
    const explanation = await client.tasks.explain(task.ID).catch(() => undefined);
    const full = explanation?.Nodes?.filter(({ Filter }) => Filter === 'resources') ?? [];
    if (full.length === 0) return [];
    this.#reported.add(task.ServiceID);
    return describeShortage(full).map(printable);
  }
}

function describeShortage(full: readonly NodeFit[]): readonly string[] {
  const shown = full.slice(0, nodesShownMax);
  const reasons = [...Map.groupBy(shown, ({ Reason }) => Reason)].map(
    ([reason, nodes]) => `  ${listed(nodes.map(({ Hostname }) => Hostname))}: ${reason}`,
  );
  const more = full.length > shown.length ? [`  and ${plural(full.length - shown.length, 'more node')}`] : [];
  return [`no node has room for what a task reserves: ${full[0]?.Remedy}`, ...reasons, ...more];
}
