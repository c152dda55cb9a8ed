/** What a manager knows from its store and its Raft member. Healthy tasks have no series. */
import type { Clock } from '../lib/clock.ts';
import { Pace } from '../lib/pace.ts';
import type { ManagerBackend } from '../model/messages/control.ts';
import type { Node } from '../model/objects.ts';
import { stackLabel } from '../model/services/labels.ts';
import { TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { countTasks, type TaskCounts } from '../tasks/count.ts';
import { hostnameOf } from '../tasks/name.ts';
import { serviceOutcome } from '../tasks/outcome.ts';
import type { DataNote } from '../volumes/data-notes.ts';
import { describeOtherCopies, findDataWait, listOwningSlots } from '../volumes/data-notes.ts';
import { type Failures, failureReasons } from './failures.ts';
import { jobMetrics } from './jobs.ts';
import { counter, gauge, histogram, type Sample } from './text.ts';

/**
 * The most services with series of their own. Further services are summed under a name that no
 * service can have.
 */
const servicesMax = 1_000;
const dataSeriesMax = 1_000;
const others = { service: '(other)', stack: '' };

export function raftMetrics(manager: ManagerBackend, nodeId: string): string {
  const members = manager.members();
  const isLeader = members.some((member) => member.leader && member.nodeId === nodeId);
  return [
    gauge('swarm_manager_leader', '1 if this manager is the leader.', Number(isLeader)),
    gauge('tscluster_raft_members', 'Managers in the Raft group.', members.length),
    gauge('tscluster_raft_members_needed', 'Managers that make a majority.', Math.floor(members.length / 2) + 1),
    histogram('tscluster_raft_commit_seconds', 'Time to commit a change as the leader.', manager.commitSeconds),
  ].join('');
}

export function nodeMetrics(view: ClusterView, now: number): string {
  const nodes = [...view.list('node')];
  // Each series has the node's id too, because host names need not be unique.
  const of = (value: (node: Node) => number | undefined) =>
    nodes.map((node): Sample => [{ node: hostnameOf(node), node_id: node.id }, value(node)]);
  const up = of(({ status }) => Number(status.state === 'ready'));
  const expiry = of(({ description }) => description?.certificate && (description.certificate.expiresAt - now) / 1e3);
  const states = ['unknown', 'down', 'ready', 'disconnected'].map(
    (state): Sample => [{ state }, nodes.filter(({ status }) => status.state === state).length],
  );
  return [
    gauge('swarm_manager_nodes', 'Nodes by state.', states),
    gauge('tscluster_node_up', '1 if the node is ready.', up),
    gauge('tscluster_certificate_expiry_seconds', 'Time until the certificate of the node expires.', expiry),
  ].join('');
}

export function taskMetrics(view: ClusterView): string {
  const counts = new Map<TaskState, number>();
  for (const { status } of view.list('task')) counts.set(status.state, (counts.get(status.state) ?? 0) + 1);
  const states = Object.entries(TaskState).map(([state, value]): Sample => [{ state }, counts.get(value) ?? 0]);
  return gauge('swarm_manager_tasks_total', 'Tasks by state.', states);
}

interface ServiceRow extends TaskCounts {
  readonly id: string;
  readonly labels: typeof others;
}

export async function serviceMetrics(
  view: ClusterView,
  { failures, clock }: { failures: Failures; clock: Clock },
): Promise<string> {
  const rows: ServiceRow[] = [];
  const waits: Sample[] = [];
  const copies: Sample[] = [];
  const pace = new Pace(clock);
  for (const service of [...view.list('service')]) {
    const counts = countTasks(view, service);
    const labels = { service: service.spec.Name, stack: service.spec.Labels[stackLabel] ?? '' };
    // A job or a migration that is done lacks no tasks, and must not trigger an alert.
    const isDone = service.jobStatus !== undefined || serviceOutcome(view, service) === 'succeeded';
    const desired = isDone ? counts.running : counts.desired;
    rows.push({ id: service.id, labels, ...counts, desired });
    for (const consumer of listOwningSlots(view, service)) {
      const wait = findDataWait(view, consumer);
      if (wait !== undefined) waits.push(dataSample(labels, wait));
      copies.push(...describeOtherCopies(view, consumer).map((copy) => dataSample(labels, copy)));
    }
    if (pace.spend(1 + counts.desired)) await pace.pause();
  }
  const rest = rows.splice(servicesMax);
  const of = (value: (row: ServiceRow) => number, more = {}): Sample[] => [
    ...rows.map((row): Sample => [{ ...row.labels, ...more }, value(row)]),
    [{ ...others, ...more }, rest.length === 0 ? undefined : rest.reduce((sum, row) => sum + value(row), 0)],
  ];
  const [desired, running] = [of((row) => row.desired), of((row) => row.running)];
  // Zeros are listed, because `increase` misses the first value of a new series.
  const failed = failureReasons.flatMap((reason) => of(({ id }) => failures.count(id, reason), { reason }));
  return [
    gauge('tscluster_service_replicas_desired', 'Tasks that should run.', desired),
    gauge('tscluster_service_replicas_running', 'Tasks that run.', running),
    jobMetrics(view),
    counter('tscluster_task_failures_total', 'Tasks that failed, or whose node went down.', failed),
    gauge(
      'tscluster_task_waiting_for_data',
      '1 while the task waits for the node with its volume. To start it empty: tscluster task move --without-data TASK',
      waits.slice(0, dataSeriesMax),
    ),
    gauge(
      'tscluster_volume_spare_copy',
      '1 while the node has a copy of the volume that its task does not use.',
      copies.slice(0, dataSeriesMax),
    ),
  ].join('');
}

function dataSample(labels: typeof others, { slot, volume, node }: DataNote): Sample {
  return [
    { ...labels, task: slot, volume, node: node === undefined ? '' : hostnameOf(node), node_id: node?.id ?? '' },
    1,
  ];
}
