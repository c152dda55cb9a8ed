/** The lines of a view, and the escape codes that draw them. Pure. Colour only repeats words. */
import { ellipsis, plural, printable } from '../../lib/text.ts';
import type { TerminalSize } from '../../model/messages/node-stream.ts';
import { type ClusterUsage, usageStepMs, usageStepsMax } from '../../model/messages/usage.ts';
import { binarySize, findPresentSample, percent } from '../../presentation/figures.ts';
import { health, type Level, quorumText } from '../../presentation/health.ts';
import { taskName } from '../../presentation/select.ts';
import type { ClusterState } from '../../presentation/state.ts';
import { wrapText } from '../output/screen.ts';
import { cellsOf, type Data, type Table, tableOf } from './table.ts';
import { esc, selectedIndex, type View } from './view.ts';

export interface ScreenOptions extends TerminalSize {
  readonly hasColour: boolean;
  /** Replaces the list of keys. */
  readonly notice: string;
}

type Style = Level | 'heading' | 'selected';
type Line = readonly [text: string, style?: Style];

const attributes: Partial<Record<Style, number>> = { heading: 1, idle: 2, selected: 7 };
const colours: Partial<Record<Style, number>> = { critical: 31, warning: 33, busy: 36 };
/** Below this width, TASKS comes before the usage, which is then cut first. */
const narrowWidth = 70;
const problemLinesMax = 3;
const help = `j k, arrows   move; also Page Up, Page Down, g, G
enter, esc    open the row, go back
n             switch between services and nodes
/             filter the rows
s             sort by name, CPU or memory
l             follow the logs of a service or task
x             open a shell in a task; exit or Ctrl-] leaves it
e             explain the state of a service or task
q             quit

100% CPU is one core. "--" means that no node has reported a value.
Graphs show the last 15 minutes.`;

/** Renders a view as exactly `height` lines. This is the one place that escapes and cuts texts. */
export function screenOf(view: View, data: Data, options: ScreenOptions): string[] {
  const { width, height, hasColour, notice } = options;
  const head = headOf(view, data, options);
  const body: Line[] =
    view.mode === 'help'
      ? help.split('\n').map((text) => [text])
      : [
          ...tableLines(view, tableOf(view, data), { width, height: height - head.length - 1 }),
          ...taskLines(view, data, width),
        ];
  const lines = [...head, ...body];
  const hint: Line = notice === '' ? [footerOf(view, width), 'idle'] : [notice, 'warning'];
  lines[height - 1] = view.mode === 'filter' ? [`/${view.filter}_`] : hint;
  return Array.from({ length: height }, (_, at) => {
    const [text, style = 'ok'] = lines[at] ?? [''];
    const code = attributes[style] ?? (hasColour ? colours[style] : undefined);
    const fitted = ellipsis(printable(text).trimEnd(), width).padEnd(style === 'selected' ? width : 0);
    return code === undefined ? fitted : `${esc}[${code}m${fitted}${esc}[m`;
  });
}

/** Lists the keys for the footer. A narrow terminal keeps the keys that lead to all others. */
function footerOf({ list, subject }: View, width: number): string {
  const other = subject !== undefined ? 'esc back' : list === 'nodes' ? 'n services' : 'n nodes';
  const keys = ['enter open', other, '/ filter', 's sort', 'l logs', 'x shell', 'e explain', '? help', 'q quit'];
  if (keys.join('  ').length > width) keys.shift();
  while (keys.length > 2 && keys.join('  ').length > width) keys.splice(-3, 1);
  return keys.join('  ');
}

/**
 * Returns the escape codes that rewrite the changed lines in one synchronized update, or an empty
 * string if no line has changed.
 */
export function redraw(before: readonly string[], after: readonly string[]): string {
  const changes = after.map((line, at) => (line === before[at] ? '' : `${esc}[${at + 1}H${esc}[2K${line}`)).join('');
  return changes && `${esc}[?2026h${changes}${esc}[?2026l`;
}

function headOf(view: View, { state, usage, now }: Data, { width, height }: TerminalSize): Line[] {
  const { level, text } = health(state);
  const missing = Object.keys(usage?.unreported ?? {}).length;
  const notes = [view.filter && `filter: ${view.filter}`, missing > 0 && `no usage from ${plural(missing, 'node')}`];
  const title: Line = [[pathOf(view, state), ...notes].filter(Boolean).join('  ·  '), 'heading'];
  if (height < 16) return [[text, level], title];
  const second = state.error || (state.loaded ? quorumText(state) : '');
  const problem = wrapText(text, width).map((line): Line => [line, level]);
  // The rest of a long text is joined into its last line, which is then cut.
  const rest = problem
    .splice(problemLinesMax - 1)
    .map(([line]) => line)
    .join(' ');
  if (rest !== '') problem.push([rest, level]);
  return [...problem, [second, 'idle'], [''], title, ...graphs(usage, now, width), ['']];
}

function pathOf({ list, subject, parent }: View, state: ClusterState): string {
  if (subject === undefined || parent === undefined) return list === 'nodes' ? 'Nodes' : 'Services';
  const task = state.tasks.get(subject.id);
  const name = task ? taskName(state, task) : (state.services.get(subject.id) ?? state.nodes.get(subject.id))?.name;
  return `${pathOf(parent, state)} > ${name ?? '(removed)'}`;
}

/**
 * Draws the graphs of CPU and memory. A column shows the highest of its samples, so that a narrow
 * graph loses no peak.
 */
function graphs(usage: ClusterUsage | undefined, now: number, width: number): Line[] {
  if (usage === undefined || usage.history.length === 0) return [];
  const present = findPresentSample(usage);
  const end = present?.at ?? usage.at ?? now;
  const stepsPerColumn = Math.ceil(usageStepsMax / Math.max(1, width - 35));
  const graph = (label: string, key: 'cpus' | 'memoryBytes', format: (value: number) => string): Line => {
    const columns = Array.from({ length: Math.ceil(usageStepsMax / stepsPerColumn) }, () => -1);
    for (const sample of usage.history) {
      const age = Math.floor(Math.round((end - sample.at) / usageStepMs) / stepsPerColumn);
      columns[age] = Math.max(columns[age] ?? -1, sample[key]);
    }
    const peak = Math.max(...columns);
    const bars = columns.reverse().map((value) => (value < 0 ? '·' : '▁▂▃▄▅▆▇'[Math.round((value / (peak || 1)) * 6)]));
    return [`${label}  ${bars.join('')}  ${present ? format(present[key]) : '--'}, peak ${format(peak)}`];
  };
  return [graph('CPU   ', 'cpus', percent), graph('Memory', 'memoryBytes', binarySize)];
}

/** Renders the page of the table that contains the selected row. */
function tableLines(view: View, { headers, rows }: Table, { width, height }: TerminalSize): Line[] {
  if (rows.length === 0) return [[view.filter === '' ? '  None.' : '  No row matches the filter.', 'idle']];
  const at = selectedIndex(view, rows);
  const pageSize = Math.max(1, height - 2);
  const first = at - (at % pageSize);
  const page = rows.slice(first, first + pageSize);
  const all = [headers, ...page.map(cellsOf)];
  const widths = headers.map((_, column) => Math.max(...all.map((cells) => cells[column]?.length ?? 0)));
  const pad = (cell: string, column: number) => {
    if (column === 2 || column === 3) return cell.padStart(8); // numbers, which must not move the columns
    const cellWidth = Math.min(widths[column] ?? 0, Math.ceil(width * 0.4));
    return column === headers.length - 1 ? cell : ellipsis(cell, cellWidth).padEnd(cellWidth);
  };
  const join = (cells: readonly string[]) => {
    const padded = cells.map(pad);
    if (width < narrowWidth) padded.splice(2, 0, ...padded.splice(4, 1));
    // A part of a figure would read as another figure.
    const cut = [3, 4].find(
      (column) => width < narrowWidth && padded.slice(0, column + 1).join('  ').length + 2 >= width,
    );
    return padded.slice(0, cut).join('  ');
  };
  const lines = page.map((row): Line => {
    const text = join(cellsOf(row));
    return row === rows[at] ? [`> ${text}`, 'selected'] : [`  ${text}`, row.level];
  });
  const range = page.length < rows.length ? `  ${first + 1}-${first + page.length} of ${rows.length}` : '';
  return [[`  ${join(headers)}`, 'heading'], ...lines, [range, 'idle']];
}

/** Renders the details of a single task for which its row has no room. */
function taskLines({ subject }: View, { state }: Data, width: number): Line[] {
  const task = state.tasks.get(subject?.id ?? '');
  if (task === undefined) return [];
  const error = printable(task.error).match(new RegExp(`.{1,${Math.max(1, width - 11)}}`, 'gu')) ?? [];
  return [
    [`  ID       ${task.id}`],
    [`  Desired  ${task.desired}`],
    [`  Created  ${new Date(task.createdAt).toJSON()}`],
    ...error.map((part, at): Line => [`  ${at === 0 ? 'Error' : '     '}    ${part}`]),
  ];
}
