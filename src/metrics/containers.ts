/** The containers of this node, with cAdvisor's names and labels, which dashboards select by. */
import type { Clock } from '../lib/clock.ts';
import { Pace } from '../lib/pace.ts';
import { stackLabel } from '../model/services/labels.ts';
import { TaskState } from '../model/task-state.ts';
import { taskName } from '../tasks/name.ts';
import type { Agent } from '../worker/agent/agent.ts';
import type { Meter } from '../worker/executor/port.ts';
import { counter, gauge, type Sample } from './text.ts';

type Tasks = ReturnType<Agent['tasks']>;
type Row = ReturnType<typeof read>[number];

/** Reading the files of a container costs as much as this many steps of a `Pace`. */
const readingSteps = 50;

export async function containerMetrics(
  tasks: Tasks,
  { meter, clock }: { meter: Meter; clock: Clock },
): Promise<string> {
  const rows: Row[] = [];
  await new Pace(clock).each(tasks, (task) => void rows.push(...read(meter, task)), readingSteps);
  const of = (key: Exclude<keyof Row, 'labels' | 'throttling'>, divisor = 1) =>
    rows.map(({ labels, [key]: value }): Sample => [labels, value && value / divisor]);
  return [
    counter('container_cpu_usage_seconds_total', 'CPU time used.', of('cpuNs', 1e9)),
    counter('container_cpu_cfs_throttled_seconds_total', 'Time stopped by the CPU limit.', of('throttledNs', 1e9)),
    gauge('container_memory_working_set_bytes', 'Memory in use, without inactive files.', of('workingSetBytes')),
    gauge('container_spec_memory_limit_bytes', 'Memory limit, if there is one.', of('limitBytes')),
    counter('container_network_receive_bytes_total', 'Bytes received.', of('receivedBytes')),
    counter('container_network_transmit_bytes_total', 'Bytes sent.', of('sentBytes')),
    counter('container_oom_events_total', 'Processes killed for lack of memory.', of('oomKills')),
    gauge('container_start_time_seconds', 'When the task began to run, since the epoch.', of('startedAt', 1e3)),
  ].join('');
}

function read(meter: Meter, { task, status }: Tasks[number]) {
  const counters = status.state === TaskState.running ? meter.task(task.id) : undefined;
  if (counters === undefined) return [];
  const labels = {
    name: taskName(task),
    image: task.spec.ContainerSpec.Image,
    container_label_com_docker_swarm_service_name: task.serviceName,
    container_label_com_docker_swarm_task_name: taskName(task),
    container_label_com_docker_swarm_node_id: task.nodeId,
    container_label_com_docker_stack_namespace: task.serviceLabels[stackLabel] ?? '',
  };
  const limitBytes = task.spec.Resources?.Limits?.MemoryBytes || undefined;
  return [{ labels, ...counters, ...meter.limitsHit(task.id), limitBytes, startedAt: status.timestamp }];
}
