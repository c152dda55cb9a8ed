/**
 * Replaces the package on several hosts while all their daemons are stopped, so that old and new
 * daemons never meet. The containers keep running.
 */
import { printable } from '../../lib/text.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import type { Installer } from './installer.ts';
import { findPause, getNodeId, hasManager, missingObstacles } from './pause.ts';
import type { Pause } from './scripts.ts';
import { refuse, type Target } from './survey.ts';

export function describePause(targets: readonly Target[], backup: string): Pause {
  return { backup, hosts: Object.fromEntries(targets.map((target) => [getNodeId(target), target.name])) };
}

/**
 * Finds the pause that an earlier run has left unfinished, and names its backup file.
 * Errors: a `CliError` unless all of its hosts are named.
 */
export function resumePause(ctx: Context, targets: readonly Target[]): Pause | undefined {
  const pause = findPause(targets);
  if (pause === undefined) return undefined;
  refuse(missingObstacles(targets, pause));
  ctx.stderr.write(`An earlier run has stopped the daemons. Its backup file is ${printable(pause.backup)}.\n`);
  return pause;
}

/**
 * Stops the daemons, installs the package, and starts them. The managers stop first and start last,
 * and all at once: a leader would replace the tasks of the nodes that it misses. Each step may be
 * repeated, so a second run begins at the first.
 */
export async function restartTogether(installer: Installer, targets: readonly Target[], pause: Pause): Promise<void> {
  const groups = [targets.filter(hasManager), targets.filter((target) => !hasManager(target))];
  await installer.inBatches(targets, (target) => installer.stage(target));
  try {
    for (const group of groups)
      await installer.onAll(group, (target, gate) => {
        installer.say(target, 'stopping the daemon');
        return target.host.stop(pause, gate);
      });
    await installer.onAll(targets, (target) => installer.install(target, true));
    for (const group of groups.toReversed())
      await installer.onAll(group, (target, gate) => {
        installer.say(target, 'starting the daemon');
        return target.host.start(gate);
      });
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    throw new CliError(
      `${error.message}\nUntil then the containers keep running, but nothing replaces one that fails.`,
    );
  }
}
