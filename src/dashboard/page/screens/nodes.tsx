import { useState } from 'preact/hooks';
import { count, nodeStatus } from '../../../live/health.ts';
import { allocated, drainBlocker, groupBy, hasEnded, sortedByName } from '../../../live/select.ts';
import type { ClusterState, NodeRow, TaskRow } from '../../../live/state.ts';
import type { ClusterUsage } from '../../../model/messages/usage.ts';
import { bytesText, coresText, linkTo } from '../format.ts';
import { useCall, useUsage } from '../hooks.ts';
import { Action } from '../parts/action.tsx';
import { Badge, Facts, Filter, Header, matches, Problem, Section, Table, Tabs } from '../parts/basics.tsx';
import { Events } from '../parts/events.tsx';
import { TaskLink, TaskTable } from '../parts/tasks.tsx';
import { Meter, Usage } from '../parts/usage.tsx';

/** With the tasks that have not ended. */
type LoadedNode = NodeRow & { readonly tasks: readonly TaskRow[] };

export function NodesScreen({ state }: { state: ClusterState }) {
  const [filter, setFilter] = useState('');
  const usage = useUsage({});
  const tasks = groupBy(
    [...state.tasks.values()].filter((task) => !hasEnded(task)),
    ({ nodeId }) => nodeId,
  );
  const nodes = sortedByName(state.nodes.values())
    .map((node) => ({ ...node, tasks: tasks.get(node.id) ?? [] }))
    .filter((node) => matches(filter, node.name, roleOf(node), labelsOf(node), nodeStatus(node, node.tasks).text));
  return (
    <>
      <Header title="Nodes">
        <Filter label="Filter nodes" value={filter} onChange={setFilter} />
      </Header>
      <Table
        label="Nodes"
        rows={nodes}
        columns={{
          Node: ({ id, name }) => (
            <a class="name" href={linkTo('node', id)}>
              {name}
            </a>
          ),
          Status: (node) => <Badge status={nodeStatus(node, node.tasks)} />,
          Tasks: (node) => node.tasks.length,
          Role: (node) => <span class="muted">{roleOf(node)}</span>,
          CPU: (node) => cpuMeter(node, usage.data),
          Memory: (node) => memoryMeter(node, usage.data),
          Capacity: ({ capacity }) => (
            <span class="muted">
              {coresText(capacity.cores)}, {bytesText(capacity.memoryBytes)}
            </span>
          ),
        }}
      />
    </>
  );
}

export function NodeScreen({ state, node, tab }: { state: ClusterState; node: NodeRow; tab: string }) {
  const tasks = [...state.tasks.values()].filter((task) => task.nodeId === node.id && !hasEnded(task));
  return (
    <>
      <Header title={node.name} parent={<a href="#/nodes">Nodes</a>} status={nodeStatus(node, tasks)}>
        {node.availability === 'pause' && <Action kind="activate" target={node} />}
        <Action kind={node.availability === 'drain' ? 'activate' : 'drain'} target={node} />
      </Header>
      <Facts
        facts={{
          Role: roleOf(node),
          Address: node.address,
          Platform: node.platform,
          Version: node.version,
          Labels: labelsOf(node),
        }}
      />
      <Tabs base={linkTo('node', node.id)} others={['activity']} current={tab} />
      {tab === '' ? (
        <Summary state={state} node={{ ...node, tasks }} />
      ) : (
        <Events state={state} selection={{ node: node.id }} />
      )}
    </>
  );
}

function Summary({ state, node }: { state: ClusterState; node: LoadedNode }) {
  const usage = useUsage({ node: node.id });
  const problems = useCall('problems', { id: node.id }, usage); // no event reports them
  const { tasks, capacity } = node;
  return (
    <>
      {node.state !== 'ready' && <Problem text={node.message} />}
      {problems.data?.map((text) => (
        <Problem key={text} text={text} />
      ))}
      {node.availability === 'drain' && tasks.length > 0 && (
        <Section title="Drain" note={`${count(tasks.length, 'task')} left`}>
          <Table
            label="Tasks left"
            rows={tasks}
            columns={{
              Task: (task) => <TaskLink state={state} task={task} />,
              'Why it is still here': (task) => <span class="wrap">{drainBlocker(state, task)}</span>,
            }}
          />
        </Section>
      )}
      <Section title="Capacity">
        <div class="charts">
          <div class="card prose">
            <p class="spread">
              <span class="muted">CPU</span>
              <strong>{coresText(capacity.cores)}</strong>
            </p>
            {cpuMeter(node, usage.data)}
          </div>
          <div class="card prose">
            <p class="spread">
              <span class="muted">Memory</span>
              <strong>{bytesText(capacity.memoryBytes)}</strong>
            </p>
            {memoryMeter(node, usage.data)}
          </div>
        </div>
      </Section>
      <Usage usage={usage} />
      <Section title="Tasks">
        <TaskTable state={state} tasks={tasks} usage={usage.data} />
      </Section>
    </>
  );
}

function cpuMeter({ id, tasks, capacity }: LoadedNode, usage: ClusterUsage | undefined) {
  return (
    <Meter used={usage?.nodes[id]?.cpus} allocated={allocated(tasks).cores} total={capacity.cores} text={coresText} />
  );
}

function memoryMeter({ id, tasks, capacity }: LoadedNode, usage: ClusterUsage | undefined) {
  return (
    <Meter
      used={usage?.nodes[id]?.memoryBytes}
      allocated={allocated(tasks).memoryBytes}
      total={capacity.memoryBytes}
      text={bytesText}
    />
  );
}

function roleOf({ manager }: NodeRow): string {
  if (manager === '') return 'Worker';
  return manager === 'leader' ? 'Manager, leader' : 'Manager';
}

function labelsOf({ labels }: NodeRow): string {
  return Object.entries(labels)
    .map(([key, value]) => `${key}=${value}`)
    .join(', ');
}
