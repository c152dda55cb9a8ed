/**
 * Whether a user is at a terminal, and can be asked before a command costs data. Scripts are never
 * asked.
 */

import { printable } from '../lib/text.ts';
import type { Context } from './context.ts';
import { CliError } from './failure.ts';
export function isInteractive({ terminal, stdout, stderr }: Context): boolean {
  return terminal.isTTY && stdout.isTTY === true && stderr.isTTY === true;
}

/**
 * Warns of each of the `losses`, and asks the user `question`.
 * Errors: a `CliError` unless the answer is yes.
 */
export async function confirm(
  ctx: Context,
  losses: readonly string[],
  question: string,
  declined = 'Nothing was removed.',
): Promise<void> {
  for (const loss of losses) ctx.stderr.write(`WARNING: ${printable(loss)}\n`);
  ctx.stderr.write(`${printable(question)} [y/N] `);
  let answer = '';
  // A terminal hands over one line at a time.
  for await (const line of ctx.terminal.read(new AbortController().signal)) {
    answer = Buffer.from(line).toString();
    break;
  }
  if (!/^y(es)?$/i.test(answer.trim())) throw new CliError(declined);
}
