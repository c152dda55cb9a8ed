/** The last lines about a change that failed: what runs now, and what the failed task wrote. */
import type { ApiRevision, ApiService, ApiTask, Client } from '../../client/index.ts';
import { printable } from '../../lib/text.ts';
import { sameTaskSpec } from '../../model/equal.ts';
import { outputLines } from '../output/explain.ts';
import { imageWithoutDigest, shortId } from '../output/text.ts';

export async function aftermath(client: Client, service: ApiService): Promise<readonly string[]> {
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
  const culprit =
    own.findLast(({ Status }) => ['failed', 'rejected'].includes(Status.State)) ??
    own.findLast(({ Status }) => Status.State !== 'running');
  if (service.TsCluster?.EndpointError) lines.push(service.TsCluster.EndpointError);
  if (culprit === undefined) return lines.map(printable);
  const { State, Err, Output } = (await client.tasks.inspect(culprit.ID)).Status;
  lines.push(`Task ${shortId(culprit.ID)}: ${State}${Err ? `: ${Err.replace(/^task: /, '')}` : ''}`);
  return [...lines.map(printable), ...outputLines(Output)];
}

function runningText(tasks: readonly ApiTask[], history: readonly ApiRevision[]): string {
  const counts = new Map<string, number>();
  for (const { Spec, Status, DesiredState } of tasks) {
    if (Status.State !== 'running' || DesiredState !== 'running') continue;
    const number = history.find((one) => sameTaskSpec(one.Spec.TaskTemplate, Spec))?.Revision;
    const text = `${number === undefined ? 'an old revision' : `revision ${number}`} (${imageWithoutDigest(Spec.ContainerSpec.Image)})`;
    counts.set(text, (counts.get(text) ?? 0) + 1);
  }
  if (counts.size === 0) return `is at revision ${history[0]?.Revision}, and no task runs`;
  return `now runs ${[...counts].map(([text, count]) => `${text} in ${count} task${count === 1 ? '' : 's'}`).join(' and ')}`;
}
