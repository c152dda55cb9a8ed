/**
 * Fits a table that is too wide for its terminal. It never cuts a word, so each name and id can be
 * copied. Pure.
 */

import { printable } from '../../lib/text.ts';
import { countChars, wrapWords } from './screen.ts';

export interface FittedTable {
  readonly text: string;
  /** The headings of the columns that have content, but were left out. */
  readonly omitted: readonly string[];
}

interface MeasuredColumn {
  readonly header: string;
  /** The words of each cell, beginning with the heading. */
  readonly cells: readonly (readonly string[])[];
  readonly cellWidth: number;
  readonly wordWidth: number;
}

const gap = '  ';
const indent = '    ';
/** Spare columns give way before a cell has to wrap at less than this. */
const readableWidth = 30;
/** A long last column goes below its row rather than wrap at less than this. */
const crampedWidth = 20;
/** A cell up to this width, such as `About a minute ago`, is read at a glance, and never wraps. */
const phraseWidth = 18;
/**
 * Matches the blanks at which a cell may wrap. The marks of an earlier task (`\_`) and of the own
 * node (`*`) stay with their name.
 */
const wordBreak = /(?<!^|\\_) (?!\*$)/;

/**
 * Takes these steps until the table fits: leave out empty columns, leave out the `spare` ones in
 * their order, wrap cells, and put the widest columns below their row. The first row has the
 * headings. Cells that go below their row have room, and are taken from `uncut`.
 */
export function fitTable(
  rows: readonly (readonly string[])[],
  width: number,
  spare: readonly string[],
  uncut: readonly (readonly string[])[] = rows,
): FittedTable {
  const [headers = [], ...body] = rows;
  const filled = headers.flatMap((_, at) =>
    body.length === 0 || body.some((row) => row[at]) ? measureColumn(rows.map((row) => printable(row[at] ?? ''))) : [],
  );
  const shown = omitSpares(filled, width, spare);
  const beside = [...shown];
  while (beside.length > 1 && sumWidths(beside.map(({ wordWidth }) => wordWidth)) > width) {
    const widest = Math.max(...beside.slice(1).map(({ wordWidth }) => wordWidth));
    beside.splice(beside.map(({ wordWidth }) => wordWidth).lastIndexOf(widest), 1);
  }
  if (isLastCramped(beside, width)) beside.pop();
  const isCut = (at: number) => rows.some((cells, row) => cells[at] !== uncut[row]?.[at]);
  const shares = shareWidth(beside, width);
  const wrapped = beside.filter(({ cellWidth }, at) => at > 0 && (shares[at] ?? 0) < cellWidth);
  // A cut cell that needs a second line anyway can be whole there.
  for (const column of wrapped) if (isCut(headers.indexOf(column.header))) beside.splice(beside.indexOf(column), 1);
  const below = shown
    .filter((column) => !beside.includes(column))
    .map(({ header }) => measureColumn(uncut.map((row) => printable(row[headers.indexOf(header)] ?? ''))));
  const widths = shareWidth(beside, width);
  const lines = rows.flatMap((_, row) => [
    ...renderRow(beside, row, widths),
    ...(row === 0 ? [] : below.flatMap((column) => renderBelow(column, row, width))),
  ]);
  return {
    text: lines.map((line) => `${line.trimEnd()}\n`).join(''),
    omitted: filled.filter((column) => !shown.includes(column)).map(({ header }) => header),
  };
}

function isLastCramped(columns: readonly MeasuredColumn[], width: number): boolean {
  const [wanted = 0, given = 0] = [columns.at(-1)?.cellWidth, shareWidth(columns, width).at(-1)];
  return columns.length > 1 && wanted > readableWidth && given < crampedWidth;
}

function measureColumn(texts: readonly string[]): MeasuredColumn {
  const [header = ''] = texts;
  const cells = texts.map((text, row) => {
    if (text === '') return [];
    return row > 0 && countChars(text) <= phraseWidth ? [text] : text.split(wordBreak);
  });
  const measure = (all: readonly string[]) => all.reduce((most, text) => Math.max(most, countChars(text)), 0);
  return { header, cells, cellWidth: measure(texts), wordWidth: measure(cells.flat()) };
}

function sumWidths(widths: readonly number[]): number {
  return widths.reduce((sum, width) => sum + gap.length + width, -gap.length);
}

/**
 * Leaves out the spare columns for which there is no room. Room goes first to the column that comes
 * last in `spare`.
 */
function omitSpares(
  columns: readonly MeasuredColumn[],
  width: number,
  spare: readonly string[],
): readonly MeasuredColumn[] {
  let shown = columns.filter(({ header }) => !spare.includes(header));
  for (const header of spare.toReversed()) {
    const more = columns.filter((column) => column.header === header || shown.includes(column));
    const widths = more.map(({ cellWidth, wordWidth }) => Math.max(wordWidth, Math.min(cellWidth, readableWidth)));
    if (sumWidths(widths) <= width) shown = more;
  }
  return shown;
}

/** Gives each column its longest word, and then fills the narrow ones first, so that few wrap. */
function shareWidth(columns: readonly MeasuredColumn[], width: number): readonly number[] {
  const shares = columns.map(({ wordWidth, cellWidth }) => ({ given: wordWidth, wanted: cellWidth }));
  let left = Math.max(0, width - sumWidths(shares.map(({ given }) => given)));
  for (const share of shares.toSorted((one, other) => one.wanted - other.wanted)) {
    const more = Math.min(left, share.wanted - share.given);
    share.given += more;
    left -= more;
  }
  return shares.map(({ given }) => given);
}

function renderRow(columns: readonly MeasuredColumn[], row: number, widths: readonly number[]): readonly string[] {
  const cells = widths.map((width, at) => ({ width, lines: wrapWords(columns[at]?.cells[row] ?? [], width) }));
  const height = Math.max(1, ...cells.map(({ lines }) => lines.length));
  const pad = (text: string, width: number) => text + ' '.repeat(width - countChars(text));
  return Array.from({ length: height }, (_, at) =>
    cells.map(({ lines, width }) => pad(lines[at] ?? '', width)).join(gap),
  );
}

function renderBelow({ header, cells }: MeasuredColumn, row: number, width: number): readonly string[] {
  const words = cells[row] ?? [];
  if (words.length === 0) return [];
  return wrapWords([`${header}:`, ...words], width - indent.length).map((line) => indent + line);
}
