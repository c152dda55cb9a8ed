import { printableText } from '../../lib/text.ts';
import type { Context } from '../context.ts';

/**
 * Shows progress on standard error. A terminal gets a redrawn block. A log gets the whole block
 * when its first line changes, and the changed lines in between.
 */
export class Display {
  readonly #ctx: Context;
  readonly #quiet: boolean;
  readonly #redraws: boolean;
  #last = new Map<string, string>();
  #drawn = 0;
  #notices: number | undefined;

  constructor(ctx: Context, quiet: boolean) {
    this.#ctx = ctx;
    this.#quiet = quiet;
    this.#redraws = ctx.stderr.isTTY === true;
  }

  say(text: string): void {
    if (this.#quiet) return;
    this.#ctx.stderr.write(`${text}\n`);
    this.#drawn = 0;
  }

  /** Each line has a stable name, by which changes are detected. */
  show(lines: readonly (readonly [name: string, text: string])[], hasHeader = true): void {
    if (this.#quiet) return;
    const changed = lines.filter(([name, text]) => this.#last.get(name) !== text);
    if (changed.length === 0 && lines.length === this.#last.size) return;
    this.#last = new Map(lines);
    if (this.#redraws) this.#redraw(lines.map(([, text]) => text));
    else
      for (const [, text] of hasHeader && changed[0] === lines[0] ? lines : changed)
        this.#ctx.stderr.write(`${text}\n`);
  }

  #redraw(lines: readonly string[]): void {
    const notices = this.#ctx.countNotices?.();
    if (notices !== this.#notices) this.#drawn = 0;
    this.#notices = notices;
    const up = this.#drawn === 0 ? '' : `\u001B[${this.#drawn}A\u001B[J`;
    this.#ctx.stderr.write(Buffer.from(`${up}${lines.map((line) => `${printableText(line)}\n`).join('')}`));
    this.#drawn = lines.length;
  }
}
