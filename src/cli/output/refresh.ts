import type { Context } from '../context.ts';
import { LiveBlock } from './live-block.ts';

/**
 * Returns a function that prints a table: in a terminal, over the previous one.
 */
export function refresher(ctx: Context, repeats: boolean): (print: (ctx: Context) => void) => void {
  if (!repeats || ctx.stdout.isTTY !== true) return (print) => print(ctx);
  const block = new LiveBlock(ctx, ctx.stdout);
  return (print) => {
    let text = '';
    const output = { isTTY: true, columns: ctx.stdout.columns, write: (part: unknown) => (text += String(part)) };
    print({ ...ctx, stdout: output, stderr: output });
    block.draw(text.trimEnd().split('\n'));
  };
}
