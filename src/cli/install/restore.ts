/**
 * `install --restore`: takes a cluster back to an earlier release and to a backup file of that
 * release, on the same hosts. It needs no working daemon, because a bad release may have left none.
 */
import { resolve } from 'node:path';
import type { ApiNode, Client } from '../../client/index.ts';
import { assert } from '../../lib/assert.ts';
import { isKind } from '../../lib/errors.ts';
import { openBackup } from '../../pki/backup.ts';
import { readBackup, secretPrompt } from '../cluster/backup.ts';
import { describePreview, reportRestored } from '../cluster/restore-in-place.ts';
import { confirm, isInteractive } from '../confirm.ts';
import type { Context } from '../context.ts';
import type { Host } from './host.ts';
import { Installer } from './installer.ts';
import { mayPass, patiently } from './patience.ts';
import {
  earlyReleaseObstacles,
  getNodeId,
  hasManager,
  restartsAllManagers,
  restoreObstacles,
  unnamedObstacles,
} from './pause.ts';
import { type Goal, isCurrent } from './plan.ts';
import { describePause, restartTogether, resumePause } from './restart.ts';
import {
  checkUnlockKey,
  electionLimitMs,
  examineHosts,
  refuse,
  type Survey,
  type Target,
  unlockAll,
} from './survey.ts';

/** The backup file, with what opens it. */
interface OpenFile {
  readonly bytes: Buffer;
  readonly secret: string;
  readonly clusterId: string;
}

/** What a manager that has a leader knows. */
interface LeaderView {
  readonly client: Client;
  readonly nodes: readonly ApiNode[];
  readonly token: string;
}

/**
 * Installs the release on all hosts, and restores `file`. Returns the hosts as they are afterwards,
 * or undefined after a dry run. Errors: a `CliError` with the obstacles, or for the first host that
 * fails.
 */
export async function goBack(
  ctx: Context,
  hosts: readonly Host[],
  goal: Goal,
  file: string,
): Promise<Survey | undefined> {
  const { release } = goal;
  const installer = new Installer(ctx, release);
  refuse(earlyReleaseObstacles(release));
  const bytes = await readBackup(ctx, file);
  const examined = await examineHosts(ctx, hosts, goal);
  const pause = resumePause(ctx, examined);
  const { targets: found, entered } = await unlockAll(ctx, examined);
  const waiting = found.filter((target) => !isCurrent(target, release));
  const view = await askLeader(ctx, found);
  const unlockKey =
    view !== undefined && waiting.some(hasManager) ? await checkUnlockKey(ctx, view.client, entered) : entered;
  const opened = await openFile(ctx, bytes, `${view?.token ?? ''} ${unlockKey ?? ''}`.trim());
  refuse([
    ...restoreObstacles(found, opened.clusterId, release),
    ...unnamedObstacles(found, view?.nodes ?? [], release, true),
  ]);
  await installer.verify(waiting, file, opened.secret);

  const isRestored = await hasRestored(found, opened, goal);
  const leaderId = view?.nodes.find(({ ManagerStatus }) => ManagerStatus?.Leader === true)?.ID;
  const adviser = chooseManager(found, leaderId);
  if (isRestored) ctx.stderr.write(`The cluster has been restored from ${file} already.\n`);
  else if (adviser === undefined)
    ctx.stderr.write(`No manager answers, so what would go back is listed once ${release.version} runs.\n`);
  else await showPreview(ctx, adviser, opened, goal);
  if (goal.isDryRun) return installer.endDryRun(found);

  const saved =
    view === undefined || isRestored || pause !== undefined
      ? file
      : await installer.saveState(view.client, 'before-restore');
  const key = unlockKey || /SWMKEY-\S+/.exec(opened.secret)?.[0];
  if (pause !== undefined || restartsAllManagers(found, release))
    await restartTogether(installer, waiting, pause ?? describePause(waiting, resolve(ctx.cwd, saved)));
  else for (const target of waiting) await installer.on(target, () => installer.replace(target, key));
  const { targets } = await unlockAll(ctx, await examineHosts(ctx, hosts, goal), key);
  // The former leader has the newest state, from which the restore learns what runs.
  const manager = chooseManager(targets, leaderId) ?? targets.find(hasManager);
  assert(manager !== undefined, 'a manager was named');
  const { client } = manager.host;
  if (!isRestored)
    await installer.on(manager, async () => {
      if (adviser === undefined) await showPreview(ctx, manager, opened, goal);
      installer.say(manager, `restoring ${file}`);
      const restored = await client.swarm.restoreInPlace(bytes, opened.secret, { takeOver: true });
      await patiently(ctx.clock, () => client.swarm.inspect());
      await reportRestored(ctx, client, restored);
    });
  for (const target of targets) await installer.on(target, () => installer.awaitNode(target, client));
  await installer.endPause(targets);
  return { targets, manager: client, unlockKey: '' };
}

/** Asks a manager about its cluster. Returns undefined if there is no leader. */
async function askLeader(ctx: Context, targets: readonly Target[]): Promise<LeaderView | undefined> {
  const client = targets.find(({ info }) => info?.Swarm.ControlAvailable === true)?.host.client;
  if (client === undefined) return undefined;
  try {
    const ask = () => Promise.all([client.nodes.list(), client.swarm.inspect()]);
    const [nodes, { JoinTokens }] = await patiently(ctx.clock, ask, electionLimitMs);
    return { client, nodes, token: JoinTokens?.Manager ?? '' };
  } catch (error) {
    if (mayPass(error)) return undefined;
    throw error;
  }
}

/** Opens the file with the `known` secrets, or else with one that the user enters. */
async function openFile(ctx: Context, bytes: Buffer, known: string): Promise<OpenFile> {
  const open = (secret: string) => ({ bytes, secret, clusterId: openBackup(bytes, secret).clusterId });
  try {
    if (known !== '') return open(known);
  } catch (error) {
    if (!isKind(error, 'unauthenticated')) throw error;
  }
  return open(await ctx.readLine(secretPrompt));
}

/** Chooses a manager whose daemon answers, if possible the leader. */
function chooseManager(targets: readonly Target[], leaderId: string | undefined): Target | undefined {
  const managers = targets.filter((target) => hasManager(target) && target.info !== undefined);
  return managers.find((target) => getNodeId(target) === leaderId) ?? managers[0];
}

/**
 * Whether an earlier run has restored this file, so that a second restore would undo what came
 * after.
 */
async function hasRestored(targets: readonly Target[], { bytes, secret }: OpenFile, goal: Goal): Promise<boolean> {
  for (const { host } of targets.filter((target) => hasManager(target) && isCurrent(target, goal.release)))
    if ((await host.client.swarm.previewRestore(bytes, secret)).IsRestored) return true;
  return false;
}

/** Lists what would go back, and asks a user at a terminal. */
async function showPreview(ctx: Context, { host }: Target, { bytes, secret }: OpenFile, goal: Goal): Promise<void> {
  ctx.stderr.write(describePreview(await host.client.swarm.previewRestore(bytes, secret)));
  ctx.stderr.write('Changes and failover pause while the managers restart, and exclusive services stop meanwhile.\n');
  if (isInteractive(ctx) && !goal.isDryRun) await confirm(ctx, [], 'Go back?', 'Nothing was restored.');
}
