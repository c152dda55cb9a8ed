/** What the commands for a stack's history read of its services. */

import type { ApiService, Client } from '../../../client/index.ts';
import type { ApiNetwork } from '../../../model/messages/api-types.ts';
import { networksOf } from '../../../model/networks/network.ts';
import { stackLabel } from '../../../model/services/labels.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import type { Context } from '../../context.ts';
import { describeNotFound } from '../../describe-error.ts';
import { CliError } from '../../failure.ts';

/** Lists the services of a stack with their status. Fails if it has none. */
export async function listStackServices(ctx: Context, stack: string): Promise<readonly ApiService[]> {
  const services = await (await ctx.client()).services.list({ label: [`${stackLabel}=${stack}`] }, { status: true });
  if (services.length === 0) throw new CliError(describeNotFound(stack, `Nothing found in stack: ${stack}`));
  return services;
}

/** Reads the networks of these specs, for their names. Leaves out those that were removed. */
export async function readNetworks(client: Client, specs: readonly ServiceSpec[]): Promise<readonly ApiNetwork[]> {
  const networks: ApiNetwork[] = [];
  for (const id of new Set(specs.flatMap(({ TaskTemplate }) => networksOf(TaskTemplate))))
    networks.push(...(await client.networks.list({ id: [id] })));
  return networks;
}
