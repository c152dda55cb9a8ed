/** The first part of `install`: looks at all hosts and their cluster, and installs nothing. */
import { type ApiInfo, type Client, ConnectionError } from '../../client/index.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import type { Host } from './host.ts';
import { notYet, patiently, steadyNodes } from './patience.ts';
import { stoppedObstacles, unnamedObstacles } from './pause.ts';
import {
  clusterObstacles,
  foundingObstacles,
  type Goal,
  hostObstacle,
  isCurrent,
  type Seen,
  vxlanObstacles,
} from './plan.ts';

export interface Target extends Seen {
  readonly host: Host;
}

export interface Survey {
  readonly targets: readonly Target[];
  /** Undefined: there is no cluster yet. */
  readonly manager: Client | undefined;
  /** The cluster's unlock key. Empty unless a manager will need the key after a restart. */
  readonly unlockKey: string;
}

/**
 * How long to wait for a leader: enough for a manager that an interrupted run has just restarted.
 */
export const electionLimitMs = 15_000;

export interface SurveyOptions {
  readonly goal: Goal;
  /** The manager of `-H`. */
  readonly given: Client | undefined;
}

/**
 * Examines the cluster of the hosts that `examineHosts` has found.
 * Errors: a `CliError` that lists the obstacles.
 */
export async function survey(ctx: Context, found: readonly Target[], { goal, given }: SurveyOptions): Promise<Survey> {
  refuse(stoppedObstacles(found));
  const { targets, entered } = await unlockAll(ctx, found);
  const managers = targets.filter(({ info }) => info?.Swarm.ControlAvailable === true);
  const manager = given ?? managers[0]?.host.client;
  if (manager === undefined) {
    refuse(clusterObstacles(targets, []));
    refuse([...foundingObstacles(targets, goal), ...vxlanObstacles(targets, goal)]);
    return { targets, manager, unlockKey: '' };
  }
  // Ping once outside `patiently`, so that a login that fails is not repeated.
  await manager.ping();
  // Managers that have all just restarted get the time of a whole step.
  const limitMs = targets.some(({ facts }) => facts.pause !== undefined) ? undefined : electionLimitMs;
  const nodes = await patiently(ctx.clock, () => steadyNodes(manager), limitMs).catch((error: unknown) => {
    throw refusal(messageOf(error).split('\n'));
  });
  const { Swarm } = await patiently(ctx.clock, () => manager.info());
  refuse([...clusterObstacles(targets, nodes), ...vxlanObstacles(targets, goal, Swarm.Cluster)]);
  refuse(unnamedObstacles(targets, nodes, goal.release));
  const restartsManager = managers.some((one) => !isCurrent(one, goal.release));
  return { targets, manager, unlockKey: restartsManager ? await checkUnlockKey(ctx, manager, entered) : '' };
}

/**
 * Returns the cluster's unlock key, which is empty without autolock. It makes sure that the user
 * has the key: if this run breaks off, only the user's own copy unlocks a restarted manager.
 */
export async function checkUnlockKey(ctx: Context, manager: Client, entered: string | undefined): Promise<string> {
  const unlockKey = await patiently(ctx.clock, () => manager.swarm.unlockKey());
  if (unlockKey !== '' && (entered ?? (await askForKey(ctx))) !== unlockKey)
    throw refusal(['that is not the unlock key: "tscluster unlock-key" shows it']);
  return unlockKey;
}

/**
 * Examines one host after the other, because ssh may ask questions.
 * Errors: a `CliError` that lists the obstacles.
 */
export async function examineHosts(ctx: Context, hosts: readonly Host[], goal: Goal): Promise<readonly Target[]> {
  const targets: Target[] = [];
  const obstacles: string[] = [];
  for (const host of hosts) {
    ctx.stderr.write(`${host.name}: checking\n`);
    try {
      const facts = await host.readFacts();
      const info = facts.hasSocket && (await answers(host)) ? await settledInfo(ctx, host) : undefined;
      const target = { host, name: host.name, facts, info };
      const obstacle = hostObstacle(target, goal);
      if (obstacle === undefined) targets.push(target);
      else obstacles.push(`${host.name}: ${obstacle}`);
    } catch (error) {
      obstacles.push(`${host.name}: ${messageOf(error)}`);
    }
  }
  refuse(obstacles);
  return targets;
}

/**
 * Whether the host's daemon answers: a dead daemon may have left its socket. A failed login says
 * nothing about the daemon, and throws.
 */
async function answers({ client }: Host): Promise<boolean> {
  try {
    await client.ping();
    return true;
  } catch (error) {
    if (error instanceof ConnectionError && error.sent) return false;
    throw error;
  }
}

function settledInfo({ clock }: Context, { client }: Host): Promise<ApiInfo> {
  return patiently(clock, async () => {
    const info = await client.info();
    if (info.Swarm.LocalNodeState === 'pending') throw notYet('it is still joining a cluster');
    return info;
  });
}

function isLocked({ info }: Seen): boolean {
  return info?.Swarm.LocalNodeState === 'locked';
}

async function askForKey(ctx: Context): Promise<string> {
  ctx.stderr.write('This cluster has autolock, so its managers need the unlock key after a restart.\n');
  return (await ctx.readLine('Enter unlock key: ')).trim();
}

/**
 * Unlocks the locked managers, which cannot say which cluster they are in. An interrupted run may
 * have left them locked. It asks for the key unless that is `known`, and returns it as `entered`.
 */
export async function unlockAll(
  ctx: Context,
  found: readonly Target[],
  known?: string,
): Promise<{ readonly targets: readonly Target[]; readonly entered?: string }> {
  const locked = found.filter(isLocked);
  if (locked.length === 0) return { targets: found };
  try {
    const entered = known ?? (await askForKey(ctx));
    const unlock = async (target: Target): Promise<Target> => {
      ctx.stderr.write(`${target.name}: unlocking\n`);
      await target.host.client.swarm.unlock(entered);
      return { ...target, info: await settledInfo(ctx, target.host) };
    };
    return {
      targets: await Promise.all(found.map(async (target) => (isLocked(target) ? unlock(target) : target))),
      entered,
    };
  } catch (error) {
    const names = locked.map(({ name }) => name).join(', ');
    throw new CliError(`Error: ${messageOf(error).replace(/^Error: /, '')}
Run "tscluster unlock" on ${names}. After that, the same command completes the work.`);
  }
}

export function refuse(obstacles: readonly string[]): void {
  if (obstacles.length > 0) throw refusal(obstacles);
}

function refusal(obstacles: readonly string[]): CliError {
  return new CliError(['Error: nothing was installed:', ...obstacles].join('\n  '));
}
