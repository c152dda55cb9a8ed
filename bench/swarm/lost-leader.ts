/** What a user gets who types one command as the leader's host dies. */
import type { ApiService } from '../../src/client/index.ts';
import { execute, hangMs } from '../../test/e2e/hosts.ts';
import { get } from '../../test/e2e/truth.ts';
import { say } from './report.ts';
import { createService, removeService, serviceSpec } from './services.ts';
import type { Ground } from './subject.ts';

/**
 * Cuts the leader's cable, and changes a service's label through a follower. A creation would not
 * be typical, since it is the one write that a manager can always repeat. The service has no
 * replicas, so nothing but the election is measured.
 */
export async function loseLeader(ground: Ground): Promise<Record<string, number>> {
  const { leader, follower } = ground;
  const setLabel = (value: string) => ['service', 'update', '--detach', '--label-add', `step=${value}`, 'labelled'];
  await createService(ground, serviceSpec(ground, 'labelled', 0));
  // The follower then has its connection to the leader, as in a cluster that is in use.
  await repeatUntilWorked(ground, setLabel('before'));
  try {
    await leader.cut();
    const endsMs = await repeatUntilWorked(ground, setLabel('after'));
    const { Spec } = await get<ApiService>(follower, '/services/labelled');
    if (Spec.Labels?.['step'] !== 'after') throw new Error('the command has exited with 0, but set no label');
    return { leader: endsMs.at(-1) ?? 0, 'leader first': endsMs[0] ?? 0, 'leader failed': endsMs.length - 1 };
  } finally {
    await leader.heal();
    await removeService({ ...ground, leader: follower }, 'labelled', 0);
  }
}

/**
 * Runs the side's own client on the follower, and again as soon as it has failed, which is quicker
 * than any user. Returns when each try has ended, in ms since the start of the first.
 */
async function repeatUntilWorked({ follower, client }: Ground, args: readonly string[]): Promise<readonly number[]> {
  const [program = '', ...flags] = client;
  const start = performance.now();
  const endsMs: number[] = [];
  while (performance.now() - start < hangMs) {
    const { code, stderr } = await execute(program, [...flags, '-H', `unix://${follower.socket}`, ...args]);
    endsMs.push(performance.now() - start);
    if (code === 0) return endsMs;
    say(`try ${endsMs.length} of "${args.join(' ')}" has exited with ${code}: ${stderr.trim()}`);
  }
  throw new Error(`"${args.join(' ')}" has not worked within ${hangMs} ms`);
}
