/** What `explain` says besides its findings: the schedule, autoscaling, and the CPU limit. */

import { deadline } from '../../lib/clock.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import { minuteText } from '../../lib/text.ts';
import type { Service } from '../../model/objects.ts';
import { autoscaleOf, cpuLimitOf } from '../../model/schedules/autoscale.ts';
import { missedRunsText, runText } from '../../model/schedules/runs.ts';
import { nextRunOf } from '../../model/schedules/schedule.ts';
import { ownLabels } from '../../model/services/labels.ts';
import { isOnNode } from '../../tasks/task.ts';
import { type ApiContext, manager } from '../context.ts';
import { usageReaderOf } from '../usage/handlers.ts';

/**
 * The wait for an answer is short, because `explain` is needed most when the leader or a node does
 * not answer.
 */
const patienceMs = 2_000;
const nodesMax = 32;

export async function serviceNotes(context: ApiContext, service: Service): Promise<string[]> {
  const asked = await Promise.all([scalingNotes(context, service), limitNotes(context, service)]);
  return [...scheduleNotes(service), ...asked.flat()];
}

function scheduleNotes(service: Service): string[] {
  if (service.jobStatus?.schedule === undefined) return [];
  const { runs, lapse } = service.jobStatus.schedule;
  const { Labels } = service.spec;
  const next = nextRunOf(service);
  const when = `"${ownLabels.schedule.read(Labels)}" (${ownLabels.scheduleZone.read(Labels)})`;
  return [
    `schedule ${when}: ${next === undefined ? 'suspended' : `the next run is due ${minuteText(next)}`}`,
    ...runs.slice(-1).map(runText),
    ...(lapse === undefined ? [] : [missedRunsText(lapse)]),
  ];
}

async function scalingNotes(context: ApiContext, { id, spec, lastStep: step }: Service): Promise<string[]> {
  const range = autoscaleOf(spec);
  if (range === undefined) return [];
  const decision = await soon(context, manager(context).call('service.scaling', { id })).then(
    ({ reason }) => reason || 'nothing is decided',
    (error: unknown) => `the leader's decision is unknown (${messageOf(error)})`,
  );
  return [
    `autoscaling between ${range.min} and ${range.max}: ${decision}`,
    ...(step === undefined
      ? []
      : [`last step, ${minuteText(step.at)}, from ${step.from} to ${step.to}: ${step.reason}`]),
  ];
}

async function limitNotes(context: ApiContext, { id, spec }: Service): Promise<string[]> {
  const limit = cpuLimitOf(spec.TaskTemplate);
  if (limit === 0) return [];
  const { view } = manager(context);
  const tasks = [...view.tasksOfService(id)].filter(isOnNode);
  const nodes = [...new Set(tasks.flatMap(({ nodeId }) => view.get('node', nodeId) ?? []))].slice(0, nodesMax);
  const answers = await Promise.allSettled(
    nodes.map((node) => soon(context, usageReaderOf(context).read(node, { serviceId: id, history: false }))),
  );
  const shares = answers
    .flatMap((answer) => (answer.status === 'fulfilled' ? Object.values(answer.value.tasks) : []))
    .flatMap(({ throttled }) => throttled ?? []);
  const worst = Math.round(100 * shares.reduce((most, share) => Math.max(most, share), 0));
  const effect = worst === 0 ? ': no task is throttled' : `: the busiest task is throttled ${worst}% of the time`;
  return [`the CPU limit is ${limit} for each task${shares.length === 0 ? '' : effect}`];
}

function soon<T>({ clock }: ApiContext, work: Promise<T>): Promise<T> {
  return deadline(clock, patienceMs, work, () => new ClusterError('deadline', 'it does not answer'));
}
