/** `service run` of a scheduled job: a run like the others, which goes on when the user leaves. */
import type { ApiService } from '../../client/index.ts';
import { sleep } from '../../lib/clock.ts';
import { printable } from '../../lib/text.ts';
import { TaskState } from '../../model/task-state.ts';
import { showContainerLogs } from '../container/logs.ts';
import type { Context } from '../context.ts';
import { describeError } from '../describe-error.ts';
import { CliError, exitCodes } from '../failure.ts';
import { tasksOfRun } from '../output/runs.ts';
import { readTask } from '../read-task.ts';
import { WaitEnded, waitUntil } from '../waiting.ts';

const nodePollMs = 2_000;

/**
 * Starts a run of a scheduled job, shows the output of its tasks one after the other, and exits
 * with the run's code.
 */
export async function runJob(ctx: Context, { ID, Spec }: ApiService): Promise<void> {
  const client = await ctx.client();
  const { Iteration } = await client.services.startRun(ID);
  const say = (text: string) => void ctx.stderr.write(`run ${Iteration} of ${Spec.Name} ${printable(text)}\n`);
  const show = (id: string, nodeId = '') =>
    showWhileUp(ctx, id, nodeId).catch((error: unknown) => say(`lacks output: ${describeError(error)}`));
  const seen = new Set<string>();
  const isNew = (text = '') => text !== '' && !seen.has(text) && Boolean(seen.add(text));
  await waitUntil(ctx, { see: `tscluster service ps ${Spec.Name}` }, async () => {
    const run = (await client.services.inspect(ID)).Schedule?.Runs.find((one) => one.Iteration === Iteration);
    for (const task of tasksOfRun(await client.tasks.list({ service: [ID] }), { Iteration })) {
      const { Err } = task.Status;
      const container = task.Status.ContainerStatus?.ContainerID ?? '';
      if (readTask(task).status.state < TaskState.running) {
        if (isNew(Err)) say(`waits: ${Err}`);
      } else if (isNew(container) && (await show(container, task.NodeID)) === false)
        throw new WaitEnded('interrupt', '');
    }
    if (run?.Outcome === 'running' || run?.Outcome === 'succeeded') return run.Outcome === 'succeeded';
    say(`${run?.Outcome ?? 'is gone'}${run?.Reason ? `: ${run.Reason}` : ''}`);
    throw new CliError('', run?.ExitCode ?? exitCodes.failure);
  });
}

/**
 * Follows a container's log until the log ends or the node is down. Returns false if the user has
 * left. The log alone would wait for a lost node to return, while the run goes on elsewhere.
 */
async function showWhileUp(ctx: Context, container: string, nodeId: string): Promise<boolean> {
  const client = await ctx.client();
  const leave = new AbortController();
  const watchNode = async (): Promise<never> => {
    for (;;) {
      await sleep(ctx.clock, nodePollMs, leave.signal);
      const nodes = await client.nodes.list({ id: [nodeId] }).catch(() => undefined);
      if (nodes?.every(({ Status }) => Status.State === 'down')) throw new CliError('its node is down');
    }
  };
  try {
    return await Promise.race([showContainerLogs(ctx, container, { follow: true }, leave), watchNode()]);
  } catch (error) {
    if (leave.signal.aborted) return false;
    throw error;
  } finally {
    leave.abort();
  }
}
