/** `service run` of a scheduled job: a run like the others, which goes on when the user leaves. */
import type { ApiService } from '../../client/index.ts';
import { sleep } from '../../lib/clock.ts';
import { printable } from '../../lib/text.ts';
import { TaskState } from '../../model/task-state.ts';
import { showContainerLogs } from '../container/logs.ts';
import type { Context } from '../context.ts';
import { describeError } from '../describe-error.ts';
import { CliError } from '../failure.ts';
import { tasksOfRun } from '../output/runs.ts';
import { readTask } from '../read-task.ts';
import { OutageTolerance } from '../waiting.ts';

const pollMs = 250;
const nodePollMs = 2_000;

/** Shows the output of its tasks, one after the other, and exits with the run's code. */
export async function runJob(ctx: Context, { ID, Spec }: ApiService): Promise<void> {
  const client = await ctx.client();
  const { Iteration } = await client.services.startRun(ID);
  const say = (text: string) => void ctx.stderr.write(`run ${Iteration} of ${Spec.Name} ${printable(text)}\n`);
  const show = (id: string, nodeId = '') =>
    showWhileUp(ctx, id, nodeId).catch((error: unknown) => say(`lacks output: ${describeError(error)}`));
  const seen = new Set<string>();
  const isNew = (text = '') => text !== '' && !seen.has(text) && Boolean(seen.add(text));
  const tolerance = new OutageTolerance(ctx);
  const look = async () => ({
    job: await client.services.inspect(ID),
    tasks: await client.tasks.list({ service: [ID] }),
  });
  for (; ; await sleep(ctx.clock, pollMs)) {
    const found = await tolerance.read(look);
    if (found === undefined) continue;
    const run = found.job.Schedule?.Runs.find((one) => one.Iteration === Iteration);
    for (const task of tasksOfRun(found.tasks, { Iteration })) {
      const { Err } = task.Status;
      const container = task.Status.ContainerStatus?.ContainerID ?? '';
      if (readTask(task).status.state < TaskState.running) {
        if (isNew(Err)) say(`waits: ${Err}`);
      } else if (isNew(container) && (await show(container, task.NodeID)) === false) {
        say('goes on');
        return ctx.fail(130);
      }
    }
    if (run?.Outcome === 'succeeded') return;
    if (run?.Outcome !== 'running') {
      say(`${run?.Outcome ?? 'is gone'}${run?.Reason ? `: ${run.Reason}` : ''}`);
      return ctx.fail(run?.ExitCode ?? 1);
    }
  }
}

/** A log waits for a lost node to return, but the run goes on elsewhere. False: the user left. */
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
