import { printableLines } from '../../../lib/text.ts';
import { linesOf, type Notice } from '../../../stack/deploy/notices.ts';
import type { Context } from '../../context.ts';
import { getWidth } from '../../output/screen.ts';

export function printNotices(ctx: Context, notices: readonly Notice[]): void {
  const { first, last } = linesOf(notices, getWidth(ctx.stderr) !== undefined);
  printLines(ctx, [...first, ...last]);
}

export function printLines(ctx: Context, lines: readonly string[]): void {
  for (const line of lines) ctx.stderr.write(`${printableLines(line)}\n`);
}
