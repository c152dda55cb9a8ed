/** Explanations and forecasts as text. */

import { endInWait } from '../../legacy/answers.ts';
import { asSentence } from '../../lib/text.ts';
import type {
  ApiTaskOutput,
  Forecast,
  NodeFit,
  ServiceExplanation,
  TaskExplanation,
} from '../../model/messages/explain.ts';
import { humanDuration } from '../../model/values/duration.ts';
import { renderTable } from './table.ts';
import { naturally, shortId } from './text.ts';

const taskIndent = '  ';
const nodeIndent = '      ';

export function serviceText(service: ServiceExplanation, now: number): string {
  const { Name, Mode, Running, Desired, Completed } = service;
  const completed = Mode.endsWith('job') ? `, ${Completed} completed` : '';
  const lines = [`${Name} (${Mode}): ${Running} of ${Desired} running${completed}`];
  for (const finding of [...service.Findings, ...(service.Notes ?? [])])
    lines.push(`${taskIndent}${asSentence(finding)}`);
  const tasks = [...service.Tasks].sort(
    (a, b) => Number(a.WaitsFor === '') - Number(b.WaitsFor === '') || naturally(a.Name, b.Name),
  );
  for (const task of tasks) lines.push('', ...taskLines(task, now).map((line) => `${taskIndent}${line}`));
  if (service.More > 0) lines.push('', `${taskIndent}and ${service.More} more that run`);
  if (service.LastFailure !== undefined)
    lines.push('', 'Last failure:', ...taskLines(service.LastFailure, now).map((line) => `${taskIndent}${line}`));
  const { Nodes: nodes = [], MoreNodes: more = 0 } = service;
  if (nodes.length > 0) lines.push('', `${taskIndent}Nodes without a task:`, ...fitLines(nodes, taskIndent.repeat(2)));
  if (more > 0) lines.push(`${taskIndent.repeat(2)}and ${more} more`);
  return `${lines.join('\n')}\n`;
}

export function taskText(task: TaskExplanation, now: number): string {
  return `${taskLines(task, now).join('\n')}\n`;
}

function taskLines(task: TaskExplanation, now: number): string[] {
  const where = task.Hostname === '' ? '' : ` on ${task.Hostname}`;
  const since = task.Since > 0 ? ` for ${humanDuration(Math.max(0, now - task.Since)).toLowerCase()}` : '';
  const lines = [`${task.Name} (${shortId(task.ID)}): ${task.State}${where}${since}, desired ${task.DesiredState}`];
  const ended = task.Ended ?? endInWait(task.WaitsFor);
  if (ended !== undefined) lines.push(`  Ended: ${ended.replace(': task: ', ': ')}`);
  else if (task.WaitsFor !== '') lines.push(`  Waits for: ${task.WaitsFor}${until(task.Until, now)}`);
  if (task.Placement !== undefined) lines.push(`  Why there: ${task.Placement}`);
  if (task.Nodes !== undefined) lines.push(...fitLines(task.Nodes, '  '));
  return [...lines, ...outputLines(task.Output)];
}

/** The caller escapes these lines. */
export function outputLines(output: ApiTaskOutput | undefined): string[] {
  const block = (title: string, text = '') =>
    text === '' ? [] : [`  ${title}:`, ...text.split(/\r?\n/).map((line) => `    | ${line.replaceAll('\t', '    ')}`)];
  return [...block('Last output', output?.Log), ...block('Health check', output?.HealthCheck)];
}

function until(at: number | undefined, now: number): string {
  return at === undefined ? '' : `, in ${humanDuration(Math.max(0, at - now)).toLowerCase()}`;
}

function fitLines(nodes: readonly NodeFit[], indent: string): string[] {
  if (nodes.length === 0) return [`${indent}There are no nodes.`];
  const rows = nodes.map((node) =>
    node.Filter === ''
      ? [node.Hostname, 'fits', node.Note ?? '']
      : [node.Hostname, node.Reason, node.Remedy === '' ? '' : `→ ${node.Remedy}`],
  );
  return renderTable(rows)
    .trimEnd()
    .split('\n')
    .map((line) => `${indent}${line.trimEnd()}`);
}

export function forecastText(forecast: Forecast): string {
  const { Kept, Replaced, Removed, Created, More } = forecast;
  const fresh = Created.length + More - Replaced;
  const parts = [`${fresh} new`, `${Replaced} replaced`, `${Kept} kept`, `${Removed} removed`];
  const lines = [`Dry run, nothing was changed. Tasks: ${parts.join(', ')}`];
  const rows = [...Created]
    .sort((a, b) => naturally(a.Name, b.Name))
    .map((task) => [task.Name, task.NodeID === '' ? `nowhere: ${task.Err}` : task.Hostname]);
  if (rows.length > 0)
    lines.push(
      ...renderTable([['TASK', 'NODE'], ...rows])
        .trimEnd()
        .split('\n'),
    );
  if (More > 0) lines.push(`and ${More} more`);
  const nodes = Created.find((task) => task.Nodes !== undefined)?.Nodes;
  if (nodes !== undefined) lines.push('', 'Why each node fits or not:', ...fitLines(nodes, nodeIndent.slice(4)));
  return `${lines.join('\n')}\n`;
}
