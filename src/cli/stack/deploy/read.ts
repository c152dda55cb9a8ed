/** Reads a stack for a deploy, and reports all its obstacles at once, before anything is built. */

import { proxyPortOf } from '../../../model/routes/routing.ts';
import { ownLabels, stackLabel } from '../../../model/services/labels.ts';
import type { Notice } from '../../../stack/deploy/notices.ts';
import { attempt } from '../../../stack/file/location.ts';
import { loadStack, planBuilds, planStack } from '../../../stack/index.ts';
import { withObstacles } from '../../../stack/obstacles.ts';
import { checkProxyPorts } from '../../../stack/routes.ts';
import type { Context } from '../../context.ts';
import { CliError } from '../../failure.ts';
import { fileNotices, readRequest } from '../load.ts';
import { settleMounts } from './mounts.ts';
import type { PlanOptions, StackSource } from './plan.ts';

/** Reads and checks the stack, and settles its mounts. Adds to `notices`, also if it fails. */
export async function readStack(
  ctx: Context,
  given: string | undefined,
  options: PlanOptions,
  notices: Notice[],
): Promise<StackSource> {
  if (!['always', 'changed', 'never', undefined].includes(options.resolveImage)) {
    throw new CliError(`Error: Invalid option ${options.resolveImage} for flag --resolve-image`);
  }
  if (given !== undefined) checkedName(given);
  return withObstacles(async (refuse) => {
    const request = { ...readRequest(ctx, options), stack: given, refuse };
    const loaded = await loadStack(request);
    const stack = checkedName(loaded.name());
    const source = { stack, loaded, plan: await planStack(stack, loaded, options.build) };
    notices.push(...fileNotices(ctx, request, loaded), ...checkBuilds(source, options));
    const plan = await settleMounts(ctx, source, notices);
    await checkPorts(ctx, source);
    return { ...source, plan };
  });
}

function checkedName(stack: string | undefined): string {
  if (stack === undefined)
    throw new CliError('Error: the stack has no name: give it as an argument, or write "name: NAME" into the file');
  if (stack.trim() === '' || /['"]/.test(stack))
    throw new CliError(`Error: invalid stack name: ${JSON.stringify(stack)}`);
  return stack;
}

function checkBuilds({ stack, loaded }: StackSource, { build }: PlanOptions): readonly Notice[] {
  const keys = Object.entries(loaded.file.services).flatMap(([key, entry]) =>
    entry['build'] === undefined ? [] : key,
  );
  if (keys.length === 0) return [];
  if (build !== true)
    return [{ kind: 'not-built', text: `Not building ${keys.join(', ')}: only "stack deploy --build" builds` }];
  attempt(loaded.refuse, () => planBuilds(stack, loaded));
  return [];
}

/**
 * Refuses the published ports that the proxy of the routes needs. The leader checks this too, but
 * stops at the first service.
 */
async function checkPorts(ctx: Context, { stack, loaded, plan }: StackSource): Promise<void> {
  if (!plan.services.some(({ spec }) => proxyPortOf(spec) !== undefined)) return;
  const routed = await (await ctx.client()).services.list({ label: [ownLabels.routes.name] });
  const others = routed.map(({ Spec }) => Spec).filter(({ Labels }) => Labels[stackLabel] !== stack);
  checkProxyPorts(plan.services, others, loaded.refuse);
}
