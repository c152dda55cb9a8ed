import { printableText } from '../../lib/text.ts';
import type { Context, Output } from '../context.ts';
import { countColumns, getWidth } from './screen.ts';

const eraseRow = '\u001B[2K';
const rowUp = '\u001B[A';

/** The last lines of a terminal, which each drawing replaces. The cursor rests below them. */
export class LiveBlock {
  readonly #ctx: Context;
  readonly #output: Output;
  #drawn: readonly string[] = [];

  constructor(ctx: Context, output: Output) {
    this.#ctx = ctx;
    this.#output = output;
  }

  draw(lines: readonly string[]): void {
    const next = lines.map(printableText);
    if (next.length === this.#drawn.length && next.every((line, at) => line === this.#drawn[at])) return;
    // A terminal wraps its lines anew when it is resized, so the present width counts.
    const width = getWidth(this.#output) ?? Number.POSITIVE_INFINITY;
    const rows = this.#drawn.reduce((sum, line) => sum + Math.max(1, Math.ceil(countColumns(line) / width)), 0);
    // Row by row, because tmux keeps a screen in its history that is erased from the top in one go.
    const erase = rows === 0 ? '' : `\r${eraseRow}${`${rowUp}${eraseRow}`.repeat(rows)}`;
    this.#output.write(Buffer.from(`${erase}${next.map((line) => `${line}\n`).join('')}`));
    this.#drawn = next;
    this.#ctx.beforeNotice?.(() => this.erase());
  }

  erase(): void {
    this.draw([]);
  }
}
