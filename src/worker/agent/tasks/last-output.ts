import { type Clock, deadline } from '../../../lib/clock.ts';
import { defined } from '../../../lib/defined.ts';
import { ClusterError } from '../../../lib/errors.ts';
import { withoutColours } from '../../../lib/text.ts';
import type { TaskOutput } from '../../../model/task.ts';
import { boundedOutput, logBytesMax, outputLinesMax } from '../../../tasks/output.ts';
import type { Executor } from '../../executor/port.ts';

/** The report of the failure, and so the restart, waits at most this long for the log. */
const readLimitMs = 2_000;
const query = { stdout: true, stderr: true, follow: false, tail: outputLinesMax, since: 0, until: 0 };

/** Reads what a failed task and its health check wrote last, if anything. It never throws. */
export async function lastOutput(
  { executor, clock }: { readonly executor: Pick<Executor, 'logs'>; readonly clock: Clock },
  taskId: string,
  healthCheck: string | undefined,
): Promise<TaskOutput | undefined> {
  const done = new AbortController();
  let log = '';
  const read = async () => {
    for await (const lines of executor.logs(taskId, query, done.signal))
      for (const { text } of lines) log = (log + text).slice(-logBytesMax);
  };
  // A container that never started has no log.
  await deadline(clock, readLimitMs, read(), () => new ClusterError('deadline', 'reading the log')).catch(() => {});
  done.abort();
  log = withoutColours(log); // readers escape the text, so colours would show as codes
  return log === '' && healthCheck === undefined ? undefined : boundedOutput({ log, ...defined({ healthCheck }) });
}
