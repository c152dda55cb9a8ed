/** The pieces of Markdown that the generated pages share. */

export type Row = readonly string[];

export function table(head: Row, rows: readonly Row[]): string {
  const line = (row: Row) => `| ${row.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`;
  return [head, head.map(() => '---'), ...rows].map(line).join('\n');
}

export function code(text: string): string {
  return text === '' ? '' : `\`${text}\``;
}

/** Help texts are not Markdown. */
export function plain(text: string): string {
  return text.replace(/[<*]/g, '\\$&').replace(/\s+/g, ' ');
}
