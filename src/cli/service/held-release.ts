import type { ApiRevision } from '../../client/index.ts';
import { printable } from '../../lib/text.ts';
import { shortenCommit } from '../../live/update-text.ts';
import type { Context } from '../context.ts';
import { imageWithoutDigest } from '../output/text.ts';

/** Says which revision `service run` takes, if the service's tasks still run an earlier one. */
export async function noteHeldRelease(ctx: Context, reference: string): Promise<void> {
  const [name = ''] = reference.split('.');
  const { services } = await ctx.client();
  // The command does not depend on this note.
  const [newest, ...earlier] = await services.history(name).catch(() => []);
  const running = earlier.find(({ StillRuns }) => StillRuns);
  if (newest === undefined || running === undefined) return;
  const text = `This command takes ${nameRevision(newest)}, which is ${newest.Outcome}. ${newest.Spec.Name} still runs ${nameRevision(running)}: for that, use "tscluster exec"`;
  ctx.stderr.write(`${printable(text)}\n`);
}

function nameRevision(revision: ApiRevision): string {
  const { Image } = revision.Spec.TaskTemplate.ContainerSpec;
  return `revision ${revision.Revision} (${shortenCommit(revision.Commit) || imageWithoutDigest(Image)})`;
}
