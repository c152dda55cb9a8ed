import type { Context } from '../context.ts';
import { Display } from './display.ts';

/**
 * Returns a function that prints a table: in a terminal, over the previous one.
 */
export function refresher(ctx: Context, repeats: boolean): (print: (ctx: Context) => void) => void {
  if (!repeats || ctx.stdout.isTTY !== true) return (print) => print(ctx);
  const display = new Display({ ...ctx, stderr: ctx.stdout }, false);
  return (print) => {
    let text = '';
    const output = { isTTY: true, columns: ctx.stdout.columns, write: (part: unknown) => (text += String(part)) };
    print({ ...ctx, stdout: output, stderr: output });
    const lines = text.trimEnd().split('\n');
    display.show(lines.map((line, at) => [String(at), line]));
  };
}
