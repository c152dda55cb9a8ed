/** Tells the user at the end of a wait that a published port leads past its program. */
import type { ApiService } from '../../../client/index.ts';
import type { Context } from '../../context.ts';
import { warnOfProblems } from '../../output/warnings.ts';

/**
 * Warns of published ports on which the program does not listen. Asks the nodes once, and waits for
 * no port to open. Never fails, because the change has succeeded.
 */
export async function warnOfWrongPorts(ctx: Context, services: readonly ApiService[]): Promise<void> {
  const ids = services.flatMap(({ ID, Spec }) => (Spec.EndpointSpec?.Ports?.length ? ID : []));
  if (ids.length === 0) return;
  const problems = await (await ctx.client()).examinePorts(ids).catch(() => []);
  // Raise the advice to a warning: like the warning of a closed route, it concerns what the user
  // has just written.
  warnOfProblems(
    ctx,
    problems.map((problem) => ({ ...problem, level: 'warning' })),
  );
}
