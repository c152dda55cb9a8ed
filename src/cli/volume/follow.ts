/** Prints the progress of moves. The leader does them, so they go on when the command ends. */

import { printable } from '../../lib/text.ts';
import { hasEnded, type MoveDocument } from '../../model/volumes/move.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { timeLimit, waitUntil } from '../waiting.ts';

const see = 'tscluster volume ls';
/**
 * How long no move may be under way before `followDrain` gives up. A drain begins the next move of
 * a service only when the task that moved before runs.
 */
const quietMs = 30_000;

export async function followMove(ctx: Context, first: MoveDocument, timeout: number): Promise<void> {
  const { volumes } = await ctx.client();
  let shown = '';
  const show = (move: MoveDocument | undefined): boolean => {
    if (move === undefined) throw new CliError(`the cluster no longer knows the move: see "${see}"`);
    const { Phase, Message, Unstarted, Volumes, From, To } = move;
    if (Phase === 'failed') throw new CliError(printable(Message));
    if (Message !== shown) ctx.stdout.write(`${printable(Message)}\n`);
    shown = Message;
    const back = `tscluster volume move ${Volumes[0]} ${From}`;
    if (Unstarted?.Err)
      throw new CliError(printable(`${Unstarted.Task} does not run on ${To}: ${Unstarted.Err}; to go back: ${back}`));
    return Phase === 'done' && Unstarted === undefined;
  };
  if (show(first)) return;
  await waitUntil(ctx, { see, limit: timeLimit(ctx, timeout) }, async () =>
    show((await volumes.moves()).find(({ ID }) => ID === first.ID)),
  );
}

/** Follows the moves that are not among `earlier` until these slots have moved, or none goes on. */
export async function followDrain(
  ctx: Context,
  slots: readonly string[],
  earlier: readonly MoveDocument[],
): Promise<void> {
  const { volumes } = await ctx.client();
  const shown = new Map(earlier.map(({ ID, Message }) => [ID, Message]));
  const left = new Set(slots);
  let busyAt = ctx.clock.monotonic();
  await waitUntil(ctx, { see }, async () => {
    for (const { ID, Message, Phase, Tasks } of await volumes.moves()) {
      if (!Tasks.some((slot) => slots.includes(slot))) continue;
      if (!hasEnded(Phase)) busyAt = ctx.clock.monotonic();
      if (shown.get(ID) === Message) continue;
      shown.set(ID, Message);
      ctx.stderr.write(`${printable(Message)}\n`);
      if (Phase === 'done') for (const slot of Tasks) left.delete(slot);
    }
    return left.size === 0 || ctx.clock.monotonic() - busyAt >= quietMs;
  });
  if (left.size > 0)
    ctx.stderr.write(`WARNING: the data of ${[...left].join(', ')} has not moved yet: see "tscluster service ls"\n`);
}
