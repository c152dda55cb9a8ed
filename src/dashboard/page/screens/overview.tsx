/** The whole cluster at a glance. A change of a task draws only the card of its node again. */
import { Component } from 'preact';
import { useLayoutEffect, useMemo, useState } from 'preact/hooks';
import { addUsage, type ClusterUsage, noUsage } from '../../../model/messages/usage.ts';
import { fullText, gaugesOf, resources } from '../../../presentation/figures.ts';
import { nodeStatus, replicasText, serviceStatus, taskStatus, troubleFirst } from '../../../presentation/health.ts';
import { currentTasks, isReplaced, sortedByName, taskName } from '../../../presentation/select.ts';
import type { ClusterState, NodeRow, ServiceRow, TaskRow } from '../../../presentation/state.ts';
import { linkTo } from '../format.ts';
import { useAbout, useUsage } from '../hooks.ts';
import { Badge, Empty, Link, Section, Site, useTitle } from '../parts/basics.tsx';
import { Events } from '../parts/events.tsx';
import { Health } from '../parts/health.tsx';
import { Meter } from '../parts/usage.tsx';

const tilesMax = 500;
const addressesMax = 8;
const legend = { ok: 'Running', busy: 'Changing', warning: 'Waiting or unknown', critical: 'Failed', idle: 'Replaced' };
/** The colours of services. None is red or amber, which mean trouble, or the grey of the legend. */
const palette = [0.66, 0.83, 0.5].flatMap((light) =>
  [255, 160, 345, 118, 302, 208].map((hue) => `oklch(${light} 0.13 ${hue})`),
);
/**
 * Each service's place in the palette, by name. Places are given in the order of first appearance,
 * so a new service does not recolour the others.
 */
const colors = new Map<string, number>();

function colorOf(name = '') {
  if (!colors.has(name)) colors.set(name, colors.size % palette.length);
  return { '--color': palette[colors.get(name) ?? 0] };
}

export function Overview({ state }: { state: ClusterState }) {
  useTitle('Overview');
  const nodes = useMemo(
    () => troubleFirst(sortedByName(state.nodes.values()), (node) => nodeStatus(node, [], [])),
    [state.nodes],
  );
  const tasks = useMemo(
    () => Map.groupBy(currentTasks([...state.tasks.values()]), ({ nodeId }) => nodeId),
    [state.tasks],
  );
  const usage = useUsage({}).data;
  const unplaced = tasks.get('');
  const gauged = nodes.map((node) => ({ node, gauges: gaugesOf(node.capacity, usage?.nodes[node.id]) }));
  const lackMemory = gauged.filter(({ gauges }) => gauges.Memory?.isFull).map(({ node }) => node.name);
  return (
    <>
      <Health state={state} lackMemory={lackMemory} />
      <Totals nodes={nodes} usage={usage} />
      <div class="overview">
        <Section title="Services" note={state.services.size}>
          <ServiceList services={state.services} />
        </Section>
        <Section title="Nodes" note={nodes.length}>
          <div class="topology">
            {gauged.map(({ node, gauges }) => (
              <NodeCard
                key={node.id}
                state={state}
                node={node}
                tasks={tasks.get(node.id) ?? []}
                full={fullText(gauges)}
                isShort={gauges.Memory?.isFull === true || gauges.Disk?.isFull === true}
              />
            ))}
            {unplaced && (
              <article class="card unplaced" aria-label="Waiting for a node">
                <header class="muted">Waiting for a node</header>
                <Tiles state={state} tasks={unplaced} />
              </article>
            )}
          </div>
          <p class="legend muted" aria-hidden="true">
            {Object.entries(legend).map(([level, text]) => (
              <span key={level}>
                <i class={`tile ${level}`} /> {text}
              </span>
            ))}
          </p>
        </Section>
        <Addresses state={state} />
        <Section title="Recent changes" note={<a href="#/activity">Show all</a>}>
          <Events state={state} selection={{}} latest={5} />
        </Section>
      </div>
    </>
  );
}

/**
 * Shows the total usage of the nodes that report. Disks are not added up, because only the fullest
 * one matters.
 */
function Totals({ nodes, usage }: { nodes: readonly NodeRow[]; usage: ClusterUsage | undefined }) {
  const known = nodes.flatMap((node) =>
    usage?.nodes[node.id] ? { ...node, rates: usage.nodes[node.id] ?? noUsage } : [],
  );
  const sum = (key: 'cores' | 'memoryBytes') => known.reduce((total, { capacity }) => total + capacity[key], 0);
  const used = known[0] && known.map(({ rates }) => rates).reduce(addUsage, noUsage);
  const [fullest] = known
    .map(({ name, capacity, rates }) => ({ name, Disk: gaugesOf(capacity, rates).Disk }))
    .sort((a, b) => (b.Disk?.share ?? 0) - (a.Disk?.share ?? 0));
  const titles = {
    CPU: 'CPU',
    Memory: 'Memory',
    Disk: `Fullest disk: ${fullest?.name}`,
  };
  const gauges = { ...gaugesOf({ cores: sum('cores'), memoryBytes: sum('memoryBytes') }, used), Disk: fullest?.Disk };
  return (
    <section class="charts" aria-label="Usage">
      {resources
        .filter((name) => name !== 'Disk' || gauges.Disk)
        .map((name) => (
          <div key={name} class="card">
            <h3>{titles[name]}</h3>
            <Meter used={gauges[name]} />
          </div>
        ))}
    </section>
  );
}

function Addresses({ state: { services } }: { state: ClusterState }) {
  const all = [
    ...(useAbout()?.routes ?? []).map(({ URL, ServiceID }) => ({ address: URL, id: ServiceID })),
    ...sortedByName(services.values()).flatMap(({ id, ports }) => ports.map((address) => ({ address, id }))),
  ];
  return (
    <Section title="Addresses" note={all.length > addressesMax && `${addressesMax} of ${all.length}`}>
      {all.length === 0 && <Empty>No routes or published ports.</Empty>}
      <ul class="service-list">
        {all.slice(0, addressesMax).map(({ address, id }) => (
          <li key={address + id} class="spread address">
            <Site url={address} />
            <span class="muted wrap">
              <Link kind="service" to={services.get(id)} />
            </span>
          </li>
        ))}
      </ul>
    </Section>
  );
}

function ServiceList({ services }: Pick<ClusterState, 'services'>) {
  const [picked, setPicked] = useState('');
  const sorted = useMemo(() => troubleFirst(sortedByName(services.values()), serviceStatus), [services]);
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
          <i class="tile ok" style={colorOf(name)} />
        </button>
        <a class="name" href={linkTo('service', id)}>
          {name}
        </a>
        {(status.level !== 'ok' || service.update?.state === 'rollback_completed') && <Badge status={status} />}
        {!service.schedule && <span class="muted">{replicasText(service)}</span>}
      </li>
    );
  };
  return <ul class="service-list">{sorted.map(row)}</ul>;
}

/** Dims the tiles of other services with one style rule, so that no card has to be drawn again. */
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
  /** The resources that are full, such as `CPU, Disk`. */
  full: string;
  /** Whether the memory or the disk is full, and not only the CPU. */
  isShort: boolean;
  tasks: readonly TaskRow[];
}

class NodeCard extends Component<CardProps> {
  override shouldComponentUpdate(next: CardProps): boolean {
    const { state, node, tasks, full } = this.props;
    // A card shows only the name of a service, which never changes, so only a service's existence
    // is compared.
    const differs = (task: TaskRow, at: number) =>
      task !== next.tasks[at] || state.services.has(task.serviceId) !== next.state.services.has(task.serviceId);
    if (node !== next.node || full !== next.full) return true;
    if (node.availability === 'drain' && state.problems !== next.state.problems) return true;
    const hasOtherSuccessor = (task: TaskRow) => isReplaced(state.tasks, task) !== isReplaced(next.state.tasks, task);
    if (node.state === 'down' && tasks.some(hasOtherSuccessor)) return true;
    return tasks.length !== next.tasks.length || tasks.some(differs);
  }

  override render({ state, node, tasks, full, isShort }: CardProps) {
    const status = nodeStatus(node, tasks, state.problems);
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
        {full && <Badge status={{ level: isShort ? 'critical' : 'busy', text: `${full} full` }} />}
      </article>
    );
  }
}

/**
 * Draws a tile for each task. Tiles are no tab stops, since there may be thousands. The node's
 * screen lists the same tasks.
 */
function Tiles({ state, tasks }: Pick<CardProps, 'state' | 'tasks'>) {
  const named = sortedByName(tasks.slice(0, tilesMax).map((task) => ({ task, name: taskName(state, task) })));
  return (
    <div class="tiles">
      {named.map(({ task, name }) => {
        const { level, text } = taskStatus(task, state);
        const color = colorOf(state.services.get(task.serviceId)?.name);
        return (
          <a
            key={task.id}
            class={`tile ${level}`}
            style={color}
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
