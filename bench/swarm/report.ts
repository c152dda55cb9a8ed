/** From figures to verdicts: a table for people, a JSON line per result for programs. */
import { defined } from '../../src/lib/defined.ts';
import { type Case, cases } from './targets.ts';

/** Case → one figure per round. */
export type Figures = ReadonlyMap<string, readonly number[]>;

export interface Side {
  readonly name: string;
  readonly figures: Figures;
}

/** Empty without a goal, or without the figure that the goal is about. */
type Verdict = 'ok' | 'MISSED' | '';

export interface Row {
  readonly name: string;
  readonly case: Case;
  readonly value?: number;
  readonly peerValue?: number;
  /** The figure of each round. */
  readonly rounds: readonly number[];
  readonly peerRounds: readonly number[];
  readonly ratio?: number;
  /** What the machine allows at best. */
  readonly limit?: number;
  readonly verdict: Verdict;
}

export function say(text: string): void {
  process.stderr.write(`bench: ${text}\n`);
}

export function median(values: readonly number[]): number | undefined {
  const sorted = values.toSorted((a, b) => a - b);
  const high = sorted[sorted.length >> 1];
  const low = sorted[(sorted.length - 1) >> 1];
  return high === undefined || low === undefined ? undefined : (low + high) / 2;
}

export function compare(ours: Figures, peer: Figures): readonly Row[] {
  return Object.entries(cases).flatMap(([name, one]) => {
    const rounds = ours.get(name) ?? [];
    const peerRounds = peer.get(one.peerCase ?? name) ?? [];
    const value = median(rounds);
    const peerValue = median(peerRounds);
    const limit = median(ours.get(`${name} limit`) ?? []);
    if (value === undefined && !peer.has(name)) return [];
    const ratio = value === undefined || !peerValue ? undefined : value / peerValue;
    const row = { name, case: one, rounds, peerRounds, ...defined({ value, peerValue, ratio, limit }) };
    return [{ ...row, verdict: getRowVerdict(row) }];
  });
}

function getRowVerdict({ case: { goals = [], better }, value, peerValue, limit }: Omit<Row, 'verdict'>): Verdict {
  const verdicts = goals.map((goal) => {
    const base = { unit: 1, peer: peerValue, limit }[goal.against];
    return value === undefined || base === undefined ? '' : getVerdict(value, better, goal.value * base);
  });
  if (verdicts.includes('MISSED')) return 'MISSED';
  return verdicts.length === 0 || verdicts.includes('') ? '' : 'ok';
}

export function getVerdict(value: number, better: Case['better'], goal: number): Verdict {
  return (better === 'less' ? value <= goal : value >= goal) ? 'ok' : 'MISSED';
}

export function table(rows: readonly Row[], names: { readonly ours: string; readonly peer: string }): string {
  const head = ['work', names.peer, names.ours, 'limit', 'ratio', 'goal', 'verdict'];
  const body = rows.map((row) => [
    row.case.work,
    amount(row.peerValue, row.case) + range(row.peerRounds),
    amount(row.value, row.case) + range(row.rounds),
    row.limit === undefined ? '' : amount(row.limit, row.case),
    row.ratio === undefined ? '' : figure(row.ratio),
    describeGoals(row.case),
    row.verdict,
  ]);
  return markdown(head, body);
}

export function markdown(head: readonly string[], body: readonly (readonly string[])[]): string {
  const widths = head.map((_, at) => Math.max(...[head, ...body].map((cells) => (cells[at] ?? '').length)));
  const line = (cells: readonly string[]) => `| ${cells.map((cell, at) => cell.padEnd(widths[at] ?? 0)).join(' | ')} |`;
  return [head, widths.map((width) => '-'.repeat(width)), ...body].map(line).join('\n');
}

export function jsonLine(row: Row, peerName: string, bench: string): string {
  const { value, peerValue, ratio } = row;
  return JSON.stringify({
    bench,
    case: row.name,
    ...(value === undefined ? {} : { value: rounded(value) }),
    unit: row.case.unit,
    ...(row.limit === undefined ? {} : { limit: rounded(row.limit) }),
    ...(peerValue === undefined ? {} : { peer: peerName, peerValue: rounded(peerValue) }),
    ...(ratio === undefined ? {} : { ratio: rounded(ratio) }),
  });
}

function amount(value: number | undefined, one: Case): string {
  if (value === undefined) return '-';
  return one.unit === '1/s' ? `${figure(value)}/s` : `${figure(value)} ${one.unit}`;
}

function range(rounds: readonly number[]): string {
  return rounds.length < 2 ? '' : ` (${figure(Math.min(...rounds))} to ${figure(Math.max(...rounds))})`;
}

function describeGoals({ goals = [], better, unit }: Case): string {
  const bases = { unit: ` ${unit}`, peer: '×', limit: '× the limit' };
  return goals
    .map(({ against, value }) => `${better === 'less' ? '≤' : '≥'} ${figure(value)}${bases[against]}`)
    .join(', ');
}

export function figure(value: number): string {
  return String(rounded(value));
}

/** Three digits carry meaning at most. */
function rounded(value: number): number {
  return value >= 100 ? Math.round(value) : Number(value.toPrecision(3));
}
