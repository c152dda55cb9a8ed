/** The whole cluster at a glance. A change of a task draws only the card of its node again. */
import { Component } from 'preact';
import { useLayoutEffect, useMemo, useState } from 'preact/hooks';
import {
  count,
  health,
  nodeStatus,
  quorumText,
  replicasText,
  type Status,
  serviceStatus,
  taskStatus,
} from '../../../live/health.ts';
import { currentTasks, groupBy, sortedByName, taskName } from '../../../live/select.ts';
import type { ClusterState, NodeRow, ServiceRow, TaskRow } from '../../../live/state.ts';
import { linkTo } from '../format.ts';
import { Badge, Empty, Section, useTitle } from '../parts/basics.tsx';

const tilesMax = 500;
const windowRows = 15;
/** The style sheet defines them. None is red or amber, which mean trouble. */
const colorCount = 8;
/** By name, in the order of first appearance: a new service does not recolour the others. */
const colors = new Map<string, number>();

function colorOf(name = ''): string {
  if (!colors.has(name)) colors.set(name, colors.size % colorCount);
  return `color-${colors.get(name)}`;
}

/** By name. A list that is longer than a window starts with what is in trouble. */
function inOrder<T extends { name: string }>(rows: ReadonlyMap<string, T>, statusOf: (row: T) => Status): T[] {
  const rank = (row: T) => Number(rows.size > windowRows && ['critical', 'warning'].includes(statusOf(row).level));
  return sortedByName(rows.values()).sort((a, b) => rank(b) - rank(a));
}

export function Overview({ state }: { state: ClusterState }) {
  useTitle('Overview');
  const nodes = useMemo(() => inOrder(state.nodes, (node) => nodeStatus(node, [])), [state.nodes]);
  const tasks = useMemo(() => groupBy(currentTasks([...state.tasks.values()]), ({ nodeId }) => nodeId), [state.tasks]);
  const running = [...state.services.values()].reduce((sum, service) => sum + service.running, 0);
  const unplaced = tasks.get('');
  return (
    <>
      <header class="health">
        <h1 aria-live="polite">
          <Badge status={health(state)} />
        </h1>
        <p class="muted">
          {state.error === ''
            ? `${count(running, 'task')} running. ${quorumText(state)}`
            : 'This is the last known state.'}
        </p>
      </header>
      <div class="overview">
        <Section title="Services" note={state.services.size}>
          <ServiceList services={state.services} />
        </Section>
        <Section title="Nodes" note={nodes.length}>
          <div class="topology">
            {nodes.map((node) => (
              <NodeCard key={node.id} state={state} node={node} tasks={tasks.get(node.id) ?? []} />
            ))}
            {unplaced && (
              <article class="card unplaced" aria-label="Waiting for a node">
                <header class="muted">Waiting for a node</header>
                <Tiles state={state} tasks={unplaced} />
              </article>
            )}
          </div>
          <p class="legend muted" aria-hidden="true">
            <i class="tile ok" /> Running <i class="tile busy" /> Changing <i class="tile warning" /> Waiting{' '}
            <i class="tile critical" /> Failed
          </p>
        </Section>
      </div>
    </>
  );
}

function ServiceList({ services }: Pick<ClusterState, 'services'>) {
  const [picked, setPicked] = useState('');
  const sorted = useMemo(() => inOrder(services, serviceStatus), [services]);
  useHighlight(services.has(picked) ? picked : '');
  if (services.size === 0)
    return (
      <Empty>
        Start one with <code>tscluster service create</code>
      </Empty>
    );
  const row = (service: ServiceRow) => {
    const { id, name } = service;
    const status = serviceStatus(service);
    return (
      <li key={id}>
        <button
          type="button"
          title={`Highlight the tasks of ${name}`}
          aria-pressed={id === picked}
          onClick={() => setPicked(id === picked ? '' : id)}
        >
          <i class={`tile ok ${colorOf(name)}`} />
        </button>
        <a class="name" href={linkTo('service', id)}>
          {name}
        </a>
        {status.level !== 'ok' && <Badge status={status} />}
        <span class="muted">{replicasText(service)}</span>
      </li>
    );
  };
  return <ul class="service-list">{sorted.map(row)}</ul>;
}

/** Dims the tiles of other services with one style rule, which draws no card again. */
function useHighlight(serviceId: string): void {
  useLayoutEffect(() => {
    if (serviceId === '') return undefined;
    const sheet = new CSSStyleSheet();
    sheet.replaceSync(`.tiles .tile:not([data-service="${CSS.escape(serviceId)}"]) { opacity: 0.15 }`);
    document.adoptedStyleSheets = [sheet];
    return () => {
      document.adoptedStyleSheets = [];
    };
  }, [serviceId]);
}

interface CardProps {
  state: ClusterState;
  node: NodeRow;
  tasks: readonly TaskRow[];
}

class NodeCard extends Component<CardProps> {
  override shouldComponentUpdate(next: CardProps): boolean {
    const { state, node, tasks } = this.props;
    // Of a service a card shows only the name, which never changes.
    const differs = (task: TaskRow, at: number) =>
      task !== next.tasks[at] || state.services.has(task.serviceId) !== next.state.services.has(task.serviceId);
    return node !== next.node || tasks.length !== next.tasks.length || tasks.some(differs);
  }

  override render({ state, node, tasks }: CardProps) {
    const status = nodeStatus(node, tasks);
    return (
      <article class="card node-card" aria-label={node.name}>
        <header>
          <a class="name" href={linkTo('node', node.id)}>
            {node.name}
          </a>
          <span class="muted">{node.manager && (node.manager === 'leader' ? 'Leader' : 'Manager')}</span>
          {status.level !== 'ok' && <Badge status={status} />}
        </header>
        <Tiles state={state} tasks={tasks} />
      </article>
    );
  }
}

/** Tiles are no tab stops, since there may be thousands. The node's screen lists the same tasks. */
function Tiles({ state, tasks }: Omit<CardProps, 'node'>) {
  const named = sortedByName(tasks.slice(0, tilesMax).map((task) => ({ task, name: taskName(state, task) })));
  return (
    <div class="tiles">
      {named.map(({ task, name }) => {
        const { level, text } = taskStatus(task, state);
        const color = colorOf(state.services.get(task.serviceId)?.name);
        return (
          <a
            key={task.id}
            class={`tile ${level} ${color}`}
            href={linkTo('task', task.id)}
            title={`${name}: ${text}`}
            data-service={task.serviceId}
            tabIndex={-1}
          />
        );
      })}
      {tasks.length > tilesMax && <span class="muted">+{tasks.length - tilesMax}</span>}
      {tasks.length === 0 && <span class="muted">No tasks</span>}
    </div>
  );
}
