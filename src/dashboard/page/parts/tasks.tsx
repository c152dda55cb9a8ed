/** Tasks as the screens of services, nodes and tasks show them. */

import type { TaskExplanation } from '../../../model/messages/explain.ts';
import type { ClusterUsage, UsageRates } from '../../../model/messages/usage.ts';
import { readPendingReason } from '../../../presentation/explain.ts';
import { binarySize, percent } from '../../../presentation/figures.ts';
import { taskStatus } from '../../../presentation/health.ts';
import { hasEnded, sortedByName, taskName } from '../../../presentation/select.ts';
import type { ClusterState, TaskRow } from '../../../presentation/state.ts';
import type { TaskDetails } from '../../protocol.ts';
import { linkTo, timeText } from '../format.ts';
import { Ago, Badge, Link } from './basics.tsx';
import { drawWay } from './problems.tsx';
import { nameCell, Table } from './table.tsx';

function TaskLink({ state, task }: { state: ClusterState; task: TaskRow }) {
  return (
    <a class="name" href={linkTo('task', task.id)}>
      {taskName(state, task)}
    </a>
  );
}

export function usageColumns(rates: Readonly<Record<string, UsageRates>> = {}) {
  const column =
    (key: 'cpus' | 'memoryBytes', text: (value: number) => string) =>
    ({ id }: { id: string }) =>
      rates[id] ? { text: text(rates[id][key]), order: rates[id][key] } : '–';
  return { CPU: column('cpus', percent), Memory: column('memoryBytes', binarySize) };
}

/**
 * Returns when the task got its shown state. The state of a task on a dead node dates from the
 * node's death.
 */
function findStateStart({ problems }: ClusterState, task: TaskRow): number {
  const death = problems.find(({ code, subject }) => code === 'node-down' && subject.id === task.nodeId);
  return hasEnded(task) ? task.since : (death?.since ?? task.since);
}

export function TaskTable({
  state,
  tasks,
  usage,
}: {
  state: ClusterState;
  tasks: readonly TaskRow[];
  usage: ClusterUsage | undefined;
}) {
  return (
    <Table
      label="Tasks"
      rows={sortedByName(tasks.map((task) => ({ ...task, name: taskName(state, task) })))}
      columns={{
        Task: (task) => nameCell('task', task),
        State: (task) => taskStatus(task, state),
        Node: ({ nodeId }) => ({
          text: state.nodes.get(nodeId)?.name ?? '',
          view: <Link kind="node" to={state.nodes.get(nodeId)} />,
        }),
        ...usageColumns(usage?.tasks),
        Image: ({ image }) => image,
        Since: (task) => ({ text: '', at: findStateStart(state, task) }),
      }}
    />
  );
}

/**
 * Explains the wait of `tasks`, which all wait for the same thing. Of the nodes that the same
 * filter refuses, only one is named.
 */
export function Waiting({ tasks, withAdvice = false }: { tasks: readonly TaskExplanation[]; withAdvice?: boolean }) {
  const task = tasks.find(({ Nodes }) => Nodes !== undefined) ?? tasks[0];
  if (task === undefined) return null;
  const refusing = (task.Nodes ?? []).filter(({ Filter }) => Filter !== '');
  const reasons = [...Map.groupBy(refusing, ({ Filter }) => Filter).values()];
  const wait = task.Outline?.summary ?? task.WaitsFor;
  const reason = readPendingReason(wait);
  const [more, verb] = tasks.length > 1 ? [` and ${tasks.length - 1} more`, 'wait'] : ['', 'waits'];
  return (
    <div class="card prose">
      <p>
        <a class="name" href={linkTo('task', task.ID)}>
          {task.Name}
        </a>
        {more} {reason === undefined ? `${verb} for ${wait}` : `cannot start yet: ${reason}`}
        {task.Until !== undefined && `, until ${timeText(task.Until)}`}.
      </p>
      {withAdvice && task.Outline?.ways.map(drawWay)}
      {reasons.map(
        ([node, ...others]) =>
          node && (
            <div key={node.Filter} class="reason">
              <span>
                {node.Hostname} <span class="muted">{others.length > 0 && `and ${others.length} more`}</span>
              </span>
              <div>
                {node.Reason}
                <p class="muted">{node.Remedy}</p>
              </div>
            </div>
          ),
      )}
    </div>
  );
}

/** Shows how a task failed, with the part of its output that the managers have kept. */
export function Failure({
  state,
  task,
  details,
}: {
  state: ClusterState;
  task: TaskRow;
  details: TaskDetails | undefined;
}) {
  const { Log, HealthCheck } = details?.status.Output ?? {};
  return (
    <div class="card prose">
      <p class="failure">
        <TaskLink state={state} task={task} />
        <Badge status={{ level: 'critical', text: task.error || task.state }} />
        <span class="muted">{task.image}</span>
        <Link kind="node" to={state.nodes.get(task.nodeId)} />
        <Ago at={task.since} />
      </p>
      {Log && (
        <pre role="group" aria-label="Last output" tabIndex={0}>
          {Log}
        </pre>
      )}
      {HealthCheck && (
        <pre role="group" aria-label="Health check" tabIndex={0}>
          Health check: {HealthCheck}
        </pre>
      )}
    </div>
  );
}
