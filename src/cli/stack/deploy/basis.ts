/** Keeps a deploy from carrying out a plan that another deploy or a rollback has outdated. */

import type { Client } from '../../../client/index.ts';
import { type DeployBasis, isSameBasis } from '../../../model/messages/service-write.ts';
import { CliError } from '../../failure.ts';

export const overtakenAdvice = 'This deploy stops here, and leaves the stack to the later command.';

export interface StackBasis extends DeployBasis {
  readonly stack: string;
}

export async function readBasis(client: Client, stack: string): Promise<StackBasis> {
  const deploy = (await client.services.listDeploys(stack)).find(({ IsPresent }) => IsPresent);
  return { stack, present: deploy?.Number ?? 0, isReturning: deploy?.IsOvertaken === true };
}

/**
 * Checks the plan before a removal or a write of a secret, config or network. Those are no steps,
 * so the leader cannot tell to which deploy they belong.
 */
export async function checkBasis(client: Client, basis: StackBasis): Promise<void> {
  if (isSameBasis(await readBasis(client, basis.stack), basis)) return;
  throw new CliError(
    `Error: another deploy or a rollback of stack ${basis.stack} has begun during this deploy\n${overtakenAdvice}`,
  );
}
