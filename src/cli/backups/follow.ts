/** Prints the progress of the leader's work on the repository. The work outlives the command. */

import { isKind, messageOf } from '../../lib/errors.ts';
import { humanSize, printable } from '../../lib/text.ts';
import type { BackupJob } from '../../model/messages/backups.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { renderWays } from '../output/problems.ts';
import { getWidth } from '../output/screen.ts';
import { createWarner } from '../output/warnings.ts';
import { hasEndedBy, waitUntil } from '../waiting.ts';

/**
 * The interval between two lines of progress in a log. A terminal gets one line that is redrawn.
 */
const loggedEveryMs = 5_000;

interface FollowOptions {
  /** What the user has to know if the leader is lost. */
  readonly ifCutOff?: string;
  /** A `createWarner`, which the jobs of one command share so that no warning comes twice. */
  readonly warn?: (text: string) => void;
}

/**
 * Prints the lines and the progress of a backup job until it ends, and returns the job with all its
 * lines.
 * Errors: a `CliError` with the job's failures.
 */
export async function followJob(ctx: Context, { ID }: BackupJob, options: FollowOptions = {}): Promise<BackupJob> {
  const { ifCutOff, warn = createWarner(ctx) } = options;
  const { backups } = await ctx.client();
  const redraws = ctx.stderr.isTTY === true;
  const erase = () => redraws && ctx.stderr.write(Buffer.from('\r\u001B[K'));
  const lines: string[] = [];
  let shownAt = ctx.clock.monotonic();
  const job = await waitUntil(ctx, { see: 'tscluster backups ls' }, async () => {
    const next = await backups.job(ID, lines.length);
    erase();
    for (const line of next.Lines) ctx.stdout.write(`${printable(line)}\n`);
    lines.push(...next.Lines);
    for (const text of next.Warnings) warn(text);
    if (next.Step !== undefined && (redraws || ctx.clock.monotonic() - shownAt >= loggedEveryMs)) {
      const text = formatStep(next.Step);
      ctx.stderr.write(redraws ? text.slice(0, (ctx.terminal.size()?.width || 80) - 1) : `${text}\n`);
      shownAt = ctx.clock.monotonic();
    }
    return next.IsOver && next;
  })
    .catch((error: unknown) => {
      const isOutage = hasEndedBy(error, 'outage');
      if (!isOutage && (ifCutOff === undefined || !isKind(error, 'not_found'))) throw error;
      // The work is only in the leader's memory, so the usual message "The change is stored" would
      // be wrong.
      const cause = isOutage ? 'no manager answers, and the work ends with its leader' : messageOf(error);
      throw new CliError([`Error: ${cause}`, ifCutOff].filter(Boolean).join('\n'));
    })
    .finally(erase);
  if (job.Failures.length > 0) {
    const errors = job.Failures.map((text) => `Error: ${printable(text)}`);
    const ways = renderWays(job.Ways ?? [], getWidth(ctx.stderr) ?? Number.POSITIVE_INFINITY);
    throw new CliError([...errors, ...ways].join('\n'));
  }
  return { ...job, Lines: lines };
}

function formatStep({ Text, Bytes, Total }: NonNullable<BackupJob['Step']>): string {
  const count = Bytes === 0 ? '' : `: ${humanSize(Bytes)}${Total === undefined ? '' : ` of ${humanSize(Total)}`}`;
  return printable(`${Text}${count}`);
}
