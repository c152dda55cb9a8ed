/** What the commands for a stack's history read of its services. */

import type { ApiService } from '../../../client/index.ts';
import { stackLabel } from '../../../model/services/labels.ts';
import type { Context } from '../../context.ts';
import { describeNotFound } from '../../describe-error.ts';
import { CliError } from '../../failure.ts';

/** Lists the services of a stack with their status. Fails if it has none. */
export async function listStackServices(ctx: Context, stack: string): Promise<readonly ApiService[]> {
  const services = await (await ctx.client()).services.list({ label: [`${stackLabel}=${stack}`] }, { status: true });
  if (services.length === 0) throw new CliError(describeNotFound(stack, `Nothing found in stack: ${stack}`));
  return services;
}
