/** The first half of `install`: looks at all hosts and their cluster, and installs nothing. */
import { type ApiInfo, type Client, ConnectionError } from '../../client/index.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import type { Host } from './host.ts';
import { notYet, patiently, steadyNodes } from './patience.ts';
import {
  ageObstacles,
  clusterObstacles,
  foundingObstacles,
  type Goal,
  hostObstacle,
  isCurrent,
  type Seen,
  vxlanObstacles,
} from './plan.ts';
import { factsScript, parseFacts } from './scripts.ts';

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
const electionLimitMs = 15_000;

/**
 * Examines the hosts and their cluster. `given` is the manager of `-H`.
 * Errors: a `CliError` that lists the obstacles.
 */
export async function survey(
  ctx: Context,
  hosts: readonly Host[],
  { goal, given }: { readonly goal: Goal; readonly given: Client | undefined },
): Promise<Survey> {
  const found = await examineAll(ctx, hosts, goal);
  refuse(ageObstacles(found, []));
  const entered = found.some(isLocked) ? await askForKey(ctx) : undefined;
  const targets = await Promise.all(found.map(async (one) => (isLocked(one) ? unlock(ctx, one, entered ?? '') : one)));
  const managers = targets.filter(({ info }) => info?.Swarm.ControlAvailable === true);
  const manager = given ?? managers[0]?.host.client;
  if (manager === undefined) {
    refuse(clusterObstacles(targets, []));
    refuse([...foundingObstacles(targets, goal), ...vxlanObstacles(targets, goal)]);
    return { targets, manager, unlockKey: '' };
  }
  // Ping once outside `patiently`, so that a login that fails is not repeated.
  await manager.ping();
  const nodes = await patiently(ctx.clock, () => steadyNodes(manager), electionLimitMs).catch((error: unknown) => {
    throw refusal(messageOf(error).split('\n'));
  });
  refuse(ageObstacles([], nodes));
  const { Swarm } = await patiently(ctx.clock, () => manager.info());
  refuse([...clusterObstacles(targets, nodes), ...vxlanObstacles(targets, goal, Swarm.Cluster)]);
  const restartsManager = managers.some((one) => !isCurrent(one, goal.release));
  const unlockKey = restartsManager ? await patiently(ctx.clock, () => manager.swarm.unlockKey()) : '';
  // Make sure that the user has the key: if this run breaks off, only the user's own copy unlocks a
  // restarted manager.
  if (unlockKey !== '' && (entered ?? (await askForKey(ctx))) !== unlockKey)
    throw refusal(['that is not the unlock key: "tscluster unlock-key" shows it']);
  return { targets, manager, unlockKey };
}

/** Examines one host after the other, because ssh may ask questions. */
async function examineAll(ctx: Context, hosts: readonly Host[], goal: Goal): Promise<readonly Target[]> {
  const targets: Target[] = [];
  const obstacles: string[] = [];
  for (const host of hosts) {
    ctx.stderr.write(`${host.name}: checking\n`);
    try {
      const facts = parseFacts(await host.run(factsScript(host.address.path)));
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
 * Unlocks a manager, which cannot say which cluster it is in while it is locked. An interrupted run
 * may have left the manager locked.
 */
async function unlock(ctx: Context, target: Target, key: string): Promise<Target> {
  ctx.stderr.write(`${target.name}: unlocking\n`);
  await target.host.client.swarm.unlock(key);
  return { ...target, info: await settledInfo(ctx, target.host) };
}

function refuse(obstacles: readonly string[]): void {
  if (obstacles.length > 0) throw refusal(obstacles);
}

function refusal(obstacles: readonly string[]): CliError {
  return new CliError(['Error: nothing was installed:', ...obstacles].join('\n  '));
}
