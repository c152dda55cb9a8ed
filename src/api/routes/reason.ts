/** What a manager can add to a proxy's reason for a failed request. Pure. */
import type { Task } from '../../model/objects.ts';
import type { LoggedRequest } from '../../model/routes/log.ts';
import { ownLabels } from '../../model/services/labels.ts';
import { formatDuration } from '../../model/values/duration.ts';

/**
 * The allowance for the difference between two clocks: a request has the proxy's time, and a task
 * the leader's.
 */
const clockSkewMs = 1_000;

/**
 * Returns the reason for a failed request, and names the planned stop if the request outlasted one.
 * To a proxy, such a stop looks like a crash.
 */
export function explainFailure({ at, durationMs, reason }: LoggedRequest, task: Task | undefined): string | undefined {
  if (reason === undefined || task?.stopAskedAt === undefined) return reason;
  const { stopAskedAt, endedAt = Infinity, serviceLabels } = task;
  const timeoutMs = ownLabels.drainTimeout.read(serviceLabels);
  const deadline = stopAskedAt + timeoutMs;
  if (endedAt <= deadline || at + durationMs < deadline - clockSkewMs) return reason;
  return `the request outlasted the drain timeout (${formatDuration(timeoutMs * 1e6)}) of a planned stop; then ${reason}`;
}
