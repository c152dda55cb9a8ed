/** The last step of `stack rm --volumes`. */

import { isKind } from '../../lib/errors.ts';
import { listed } from '../../lib/listed.ts';
import type { Context } from '../context.ts';
import { createWarner } from '../output/warnings.ts';
import { type Wait, waitUntil } from '../waiting.ts';

/** How long the nodes get to remove the stack's ended containers, which keep their images. */
const containersMs = 30_000;

/** Removes the images named `NAMESPACE/…` that no service needs. Returns whether there were any. */
export async function removeImages(ctx: Context, namespace: string, wait: Wait): Promise<boolean> {
  const { images } = await ctx.client();
  const endsAt = Math.min(ctx.clock.monotonic() + containersMs, wait.limit?.endsAt ?? Number.POSITIVE_INFINITY);
  const warn = createWarner(ctx);
  let hasFound = false;
  try {
    const { BusyNodes, NodeWarnings } = await waitUntil(ctx, wait, async () => {
      const answer = await images.removeOfStack(namespace);
      for (const name of answer.Removed) ctx.stdout.write(`Removing image ${name}\n`);
      for (const warning of answer.Warnings) warn(warning);
      hasFound ||= answer.Removed.length + answer.RemovedCopies + answer.BusyNodes.length > 0;
      return (answer.BusyNodes.length === 0 || ctx.clock.monotonic() >= endsAt) && answer;
    });
    const busy = BusyNodes.length === 0 ? [] : [`images named ${namespace}/… are still on ${listed(BusyNodes)}`];
    for (const text of hasFound ? [...NodeWarnings, ...busy] : [])
      warn(`${text}. To remove the copies there, repeat this command later`);
  } catch (error) {
    // A limited access finds nothing in another's stack.
    if (!isKind(error, 'not_found')) throw error;
  }
  return hasFound;
}
