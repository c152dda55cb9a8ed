/** Prints the progress of moves. The leader does them, so they go on when the command ends. */

import { sleep } from '../../lib/clock.ts';
import { printable } from '../../lib/text.ts';
import { hasEnded, type MoveDocument } from '../../model/move.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { OutageTolerance, type TimeLimit, timeLimit } from '../waiting.ts';

const pollMs = 200;
/** A drain begins the next move of a service when the task before it runs. */
const quietMs = 30_000;

export async function followMove(ctx: Context, first: MoveDocument, timeout: number): Promise<void> {
  const inTime = timeLimit(ctx, timeout);
  let move = first;
  for (let shown = ''; move.Phase !== 'failed'; ) {
    if (move.Message !== shown) ctx.stdout.write(`${printable(move.Message)}\n`);
    if (move.Phase === 'done' && move.Unstarted === undefined) return;
    if (move.Unstarted?.Err) {
      const back = `tscluster volume move ${move.Volumes[0]} ${move.From}`;
      throw new CliError(
        printable(`${move.Unstarted.Task} does not run on ${move.To}: ${move.Unstarted.Err}; to go back: ${back}`),
      );
    }
    shown = move.Message;
    const next = (await poll(ctx, inTime)).find(({ ID }) => ID === first.ID);
    if (next === undefined) throw new CliError('the cluster no longer knows the move: see "tscluster volume ls"');
    move = next;
  }
  throw new CliError(printable(move.Message));
}

/** Follows the moves that are not among `earlier` until these slots have moved, or none goes on. */
export async function followDrain(ctx: Context, slots: readonly string[], earlier: readonly MoveDocument[]) {
  const shown = new Map(earlier.map(({ ID, Message }) => [ID, Message]));
  const left = new Set(slots);
  for (let busyAt = ctx.clock.monotonic(); left.size > 0 && ctx.clock.monotonic() - busyAt < quietMs; ) {
    for (const { ID, Message, Phase, Tasks } of await poll(ctx)) {
      if (!Tasks.some((slot) => slots.includes(slot))) continue;
      if (!hasEnded(Phase)) busyAt = ctx.clock.monotonic();
      if (shown.get(ID) === Message) continue;
      shown.set(ID, Message);
      ctx.stderr.write(`${printable(Message)}\n`);
      if (Phase === 'done') for (const slot of Tasks) left.delete(slot);
    }
  }
  if (left.size > 0)
    ctx.stderr.write(`WARNING: the data of ${[...left].join(', ')} has not moved yet: see "tscluster service ls"\n`);
}

async function poll(ctx: Context, inTime: TimeLimit = (step) => step): Promise<readonly MoveDocument[]> {
  const [client, tolerance] = [await ctx.client(), new OutageTolerance(ctx)];
  for (;;) {
    await inTime(sleep(ctx.clock, pollMs));
    const moves = await tolerance.read(() => inTime(client.volumes.moves()));
    if (moves !== undefined) return moves;
  }
}
