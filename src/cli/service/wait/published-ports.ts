/** Tells the user at the end of a wait that a published port leads past its program. */
import type { ApiService } from '../../../client/index.ts';
import type { Context } from '../../context.ts';
import { warnOfProblems } from '../../output/warnings.ts';

/** Asks the nodes once, and waits for no port to open. It never fails: the change has succeeded. */
export async function warnOfWrongPorts(ctx: Context, services: readonly ApiService[]): Promise<void> {
  const ids = services.flatMap(({ ID, Spec }) => (Spec.EndpointSpec?.Ports?.length ? ID : []));
  if (ids.length === 0) return;
  const problems = await (await ctx.client()).examinePorts(ids).catch(() => []);
  // Here the advice concerns what the user has just written, like the warning of a closed route.
  warnOfProblems(
    ctx,
    problems.map((problem) => ({ ...problem, level: 'warning' })),
  );
}
