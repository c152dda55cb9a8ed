/**
 * A new service waits only for its migrations, so it can start beside the old version of a
 * dependency whose update fails.
 */
import { listed } from '../../../lib/listed.ts';
import { ownLabels } from '../../../model/services/labels.ts';
import type { Context } from '../../context.ts';
import { printWarnings } from '../../output/warnings.ts';
import type { Target } from '../../service/wait/target.ts';

/**
 * Warns of each service that the deploy has added, and that runs although a required dependency is
 * among `failed`.
 */
export async function warnOfEarlyStarts(
  ctx: Context,
  targets: readonly Target[],
  failed: readonly string[],
): Promise<void> {
  const { services } = await ctx.client();
  const updates = targets.filter(({ ref, before, isUnchanged }) => before && !isUnchanged && failed.includes(ref));
  for (const { ref, spec } of targets.filter(({ before }) => before === undefined)) {
    const optional = ownLabels.optionalDependencies.read(spec?.Labels);
    const missed = ownLabels.dependsOn
      .read(spec?.Labels)
      .map(({ name }) => name)
      .filter((name) => !optional.includes(name) && updates.some((one) => one.ref === name));
    if (missed.length === 0) continue;
    // The verdict stands, also if the managers are gone by now.
    const service = await services.inspect(ref, { status: true }).catch(() => undefined);
    if (!service?.ServiceStatus?.RunningTasks) continue;
    const text = `${ref} is new, and runs although the update of ${listed(missed)} has failed. If it needs that update, run "tscluster service rm ${ref}": the next deploy adds it again`;
    printWarnings(ctx, { Warnings: [text] });
  }
}
