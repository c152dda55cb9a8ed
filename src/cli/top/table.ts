/** The rows of a view, filtered and sorted. Pure. */

import type { ClusterUsage, UsageRates } from '../../model/messages/usage.ts';
import { leadWithCause } from '../../presentation/exit-text.ts';
import { binarySize, fullText, gaugesOf, optionalPercent, percent } from '../../presentation/figures.ts';
import {
  type Level,
  nodeStatus,
  replicasText,
  serviceStatus,
  taskStatus,
  troubleFirst,
} from '../../presentation/health.ts';
import { allocated, hasEnded, sortedByName, taskName } from '../../presentation/select.ts';
import type { ClusterState } from '../../presentation/state.ts';
import { ago } from '../output/time.ts';
import type { Subject, View } from './view.ts';

export interface Data {
  readonly state: ClusterState;
  readonly usage: ClusterUsage | undefined;
  readonly now: number;
}

export interface Row extends Subject {
  readonly name: string;
  readonly level: Level;
  /** The status in words. */
  readonly text: string;
  readonly rates: UsageRates | undefined;
  readonly cpuLimit?: number | undefined;
  /** The cells after those that all tables have. */
  readonly details: readonly string[];
}

export interface Table {
  readonly headers: readonly string[];
  readonly rows: readonly Row[];
}

export function tableOf({ list, subject, filter, sort }: View, data: Data): Table {
  const { headers, rows } = withLimits(subject === undefined ? { services, nodes }[list](data) : tasks(data, subject));
  const matches = (row: Row) =>
    [row.name, row.text, ...row.details].join(' ').toLowerCase().includes(filter.toLowerCase());
  const amount = ({ rates }: Row) => (sort === 'name' ? 0 : (rates?.[sort] ?? -1));
  const marked = (header: string, key: View['sort']) => (key === sort ? `${header}▾` : header);
  return {
    headers: [marked('NAME', 'name'), 'STATUS', marked('CPU', 'cpus'), marked('MEMORY', 'memoryBytes'), ...headers],
    rows: rows.filter(matches).sort((a, b) => amount(b) - amount(a)),
  };
}

/** Adds two columns if a row has a CPU limit. */
function withLimits({ headers, rows }: Table): Table {
  if (rows.every(({ cpuLimit }) => cpuLimit === undefined)) return { headers, rows };
  const cells = ({ cpuLimit, rates }: Row) => [cpuLimit, rates?.throttled].map(optionalPercent);
  return {
    headers: headers.toSpliced(1, 0, 'CPU LIMIT', 'THROTTLED'),
    rows: rows.map((row) => ({ ...row, details: row.details.toSpliced(1, 0, ...cells(row)) })),
  };
}

export function cellsOf({ name, text, rates, details }: Row): readonly string[] {
  return [name, text, ...(rates ? [percent(rates.cpus), binarySize(rates.memoryBytes)] : ['--', '--']), ...details];
}

/**
 * Builds the table of services. The services of a stack stand together, because their names begin
 * with the stack's name.
 */
function services({ state, usage }: Data): Table {
  const rows = sortedByName(state.services.values()).map((service): Row => {
    const { id, name } = service;
    const details = [replicasText(service), service.image, service.ports.join(', ')];
    return {
      kind: 'service',
      id,
      name,
      ...serviceStatus(service),
      rates: usage?.services[id],
      cpuLimit: service.cpuLimit,
      details,
    };
  });
  return { headers: ['TASKS', 'IMAGE', 'PORTS'], rows: troubleFirst(rows, (row) => row) };
}

function nodes({ state, usage }: Data): Table {
  const byNode = Map.groupBy(state.tasks.values(), ({ nodeId }) => nodeId);
  const rows = sortedByName(state.nodes.values()).map((node): Row => {
    const { id, name, capacity, manager } = node;
    const own = (byNode.get(id) ?? []).filter((task) => !hasEnded(task));
    const { cores, memoryBytes } = allocated(own);
    const memory = `${binarySize(memoryBytes)}/${binarySize(capacity.memoryBytes)}`;
    const gauges = gaugesOf(capacity, usage?.nodes[id]);
    const role = manager === 'leader' ? manager : manager && 'manager';
    const details = [
      `${own.length}`,
      role || 'worker',
      fullText(gauges),
      gauges.Disk?.text ?? '--',
      `${Number(cores.toFixed(2))}/${capacity.cores} CPUs, ${memory}`,
    ];
    return { kind: 'node', id, name, ...nodeStatus(node, own, state.problems), rates: usage?.nodes[id], details };
  });
  return { headers: ['TASKS', 'ROLE', 'FULL', 'DISK', 'RESERVED'], rows: troubleFirst(rows, (row) => row) };
}

/** Builds the table of a subject's tasks. Ended tasks come last, the newest first. */
function tasks({ state, usage, now }: Data, subject: Subject): Table {
  const key = ({ service: 'serviceId', node: 'nodeId', task: 'id' } as const)[subject.kind];
  const own = [...state.tasks.values()]
    .filter((task) => task[key] === subject.id)
    .map((task) => ({ ...task, name: taskName(state, task) }));
  const ended = own.filter(hasEnded).sort((a, b) => b.since - a.since);
  const rows = [...sortedByName(own.filter((task) => !hasEnded(task))), ...ended].map((task): Row => {
    const { id, name } = task;
    const node = state.nodes.get(task.nodeId);
    const details = [node?.name ?? '', ago(new Date(task.since).toJSON(), now), leadWithCause(task.error)];
    const rates = hasEnded(task) ? undefined : usage?.tasks[id];
    return { kind: 'task', id, name, ...taskStatus(task, state), rates, cpuLimit: task.cpuLimit, details };
  });
  return { headers: ['NODE', 'SINCE', 'ERROR'], rows };
}
