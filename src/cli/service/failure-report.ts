/** The last lines about a change that failed: what runs now, and what the failed task wrote. */
import type { ApiRevision, ApiService, ApiTask, Client } from '../../client/index.ts';
import { problemsIn } from '../../legacy/answers.ts';
import { plural, printable } from '../../lib/text.ts';
import { appendCommit } from '../../live/update-text.ts';
import { effectiveRestartPolicy } from '../../model/defaults.ts';
import { sameTaskSpec } from '../../model/equal.ts';
import { isJobSpec } from '../../model/job.ts';
import { isServer } from '../../model/routing.ts';
import { outputLines } from '../output/explain.ts';
import { imageWithoutDigest, shortId } from '../output/text.ts';
import { isStopping } from './slow-stops.ts';

/** The verdict, what runs now, and the cause. */
export async function failureReport(client: Client, service: ApiService, verdict: string): Promise<readonly string[]> {
  const [tasks, history] = await Promise.all([
    client.tasks.list({ service: [service.ID] }),
    client.services.history(service.ID),
  ]);
  const lines = [`${service.Spec.Name} ${runningText(tasks, history)}`];
  // After a rollback, the change that failed is the revision before.
  const tried = history[service.UpdateStatus?.State === 'rollback_completed' ? 1 : 0];
  const own = tasks
    .filter(({ Spec }) => tried === undefined || sameTaskSpec(Spec, tried.Spec.TaskTemplate))
    .sort((one, other) => Date.parse(one.CreatedAt) - Date.parse(other.CreatedAt));
  const cause =
    own.findLast(({ Status }) => ['failed', 'rejected'].includes(Status.State)) ??
    own.findLast(({ Status }) => Status.Unhealthy) ??
    own.findLast(({ Status }) => Status.State === 'complete' && !isJobSpec(service.Spec)) ??
    own.findLast(({ Status }) => Status.State !== 'running' || Status.ClosedPorts !== undefined);
  if (service.TsCluster?.EndpointError) lines.push(service.TsCluster.EndpointError);
  const held = problemsIn(service).find(({ code }) => code === 'migration-failed');
  if (held !== undefined)
    lines.push(
      'Fix the migration and deploy again, or take this change back:',
      ...held.remedy.map(({ run }) => `  ${run}`),
    );
  // A task that is held only repeats the verdict.
  if (
    cause === undefined ||
    held !== undefined ||
    (service.ServiceStatus?.Held?.HasFailed && cause.Status.State === 'pending')
  )
    return [verdict, ...lines.map(printable)];
  const task = await client.tasks.inspect(cause.ID);
  const where = await describePlace(client, task);
  // The message of an update quotes the task's error, which belongs at the end.
  return [
    verdict.replace(`: ${task.Status.Err}`, '').replace(where, ''),
    ...lines.map(printable),
    ...taskReport(task, service, where),
  ];
}

/** Names the node that could not prepare the task, which may be the cause. */
async function describePlace(client: Client, { NodeID, Status }: ApiTask): Promise<string> {
  if (!['assigned', 'accepted', 'preparing', 'rejected'].includes(Status.State)) return '';
  const node = (await client.nodes.list()).find(({ ID }) => ID === NodeID);
  return node === undefined ? '' : ` (on node ${node.Description?.Hostname || node.ID})`;
}

/** `task` must have been read with its output. One that has ended with 0 needs its `service`. */
export function taskReport(task: ApiTask, service?: ApiService, where = ''): readonly string[] {
  const { State, Output, NeverHealthy } = task.Status;
  const slow =
    "  It was never healthy, and was stopped for that. If the check is right and it only starts slowly, give it more time: start_period: 5m (--health-start-period). If the check calls the service's own name, write hostname: NAME";
  return [
    printable(`Task ${shortId(task.ID)}: ${State}${causeText(task, service)}${where}`),
    ...outputLines(Output),
    ...(NeverHealthy === true ? [slow] : []),
  ];
}

function causeText({ Spec, JobIteration, Status: { State, Err = '', Output } }: ApiTask, service?: ApiService): string {
  if (State === 'complete' && JobIteration === undefined) {
    if (service !== undefined && isServer(service.Spec)) {
      // An older node sends no output.
      const see = Output === undefined ? `; see "tscluster service logs ${service.Spec.Name}"` : '';
      return `: its command ended with 0, but a server has to keep running${see}`;
    }
    const { condition } = effectiveRestartPolicy(Spec.RestartPolicy);
    const once = 'for a command that runs once, use the mode replicated-job';
    return condition === 'any'
      ? `: its command ended with 0, and the restart policy "any" starts it again; ${once}, or restart: on-failure`
      : `: its command ended with 0, which fails an update within the monitor period; ${once}`;
  }
  return Err === '' ? '' : `: ${Err.replace(/^task: /, '')}`;
}

function runningText(tasks: readonly ApiTask[], history: readonly ApiRevision[]): string {
  const counts = new Map<string, number>();
  for (const { Spec, Status, DesiredState } of tasks) {
    if (Status.State !== 'running' || DesiredState !== 'running' || Status.Unhealthy) continue;
    const { Revision: number, Commit } = history.find((one) => sameTaskSpec(one.Spec.TaskTemplate, Spec)) ?? {};
    const image = appendCommit(imageWithoutDigest(Spec.ContainerSpec.Image), Commit);
    const text = `${number === undefined ? 'an old revision' : `revision ${number}`} (${image})`;
    counts.set(text, (counts.get(text) ?? 0) + 1);
  }
  const stopping = tasks.filter(isStopping).length;
  const but = stopping === 0 ? '' : ` except ${stopping} that ${stopping === 1 ? 'is' : 'are'} still stopping`;
  if (counts.size === 0)
    return `is at ${appendCommit(`revision ${history[0]?.Revision}`, history[0]?.Commit)}, and no task runs${but}`;
  return `now runs ${[...counts].map(([text, count]) => `${text} in ${plural(count, 'task')}`).join(' and ')}`;
}
