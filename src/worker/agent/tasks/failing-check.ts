/** Notes in a task's status that its health check keeps failing. */
import type { Clock } from '../../../lib/clock.ts';
import { withoutColours } from '../../../lib/text.ts';
import { failingCheckMs } from '../../../model/task.ts';
import { boundCheckOutput } from '../../../tasks/output.ts';
import type { ProbeListener } from '../../executor/port.ts';
import type { ObservedStatus } from './observed-status.ts';

/**
 * Makes the listener for one task's probes. The listener keeps the output that it noted first,
 * because each new status is a write of Raft. What an earlier agent has noted holds until a probe
 * passes.
 */
export function trackFailingCheck(clock: Clock, status: ObservedStatus): ProbeListener {
  let failingSince: number | undefined;
  return (failure, isSpared = false) => {
    if (failure === undefined) {
      failingSince = undefined;
      status.setFailingCheck(undefined);
      return;
    }
    failingSince ??= clock.monotonic();
    const isDue = isSpared || clock.monotonic() - failingSince >= failingCheckMs;
    if (isDue && status.current.failingCheck === undefined)
      status.setFailingCheck(boundCheckOutput(withoutColours(failure)));
  };
}
