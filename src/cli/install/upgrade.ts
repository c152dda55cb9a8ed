/** The second part of `install`: checks the upgrade of the members, and makes it. */
import { resolve } from 'node:path';
import type { Client } from '../../client/index.ts';
import { version as clientVersion } from '../../lib/installation.ts';
import { confirm, isInteractive } from '../confirm.ts';
import type { Context } from '../context.ts';
import { naturally } from '../output/text.ts';
import type { Host } from './host.ts';
import { Installer } from './installer.ts';
import { patiently, steadyNodes } from './patience.ts';
import { hasManager, listStopping, listUnfinished } from './pause.ts';
import { type Goal, isCurrent, isMember, upgradeRank, versionOf } from './plan.ts';
import { describePause, restartTogether, resumePause } from './restart.ts';
import { examineHosts, type Survey, type SurveyOptions, survey, type Target } from './survey.ts';
import { listSteps } from './upgrade-steps.ts';

/**
 * Examines the hosts, and brings the members among them to the release. Returns what the new hosts
 * need, or undefined after a dry run. Errors: a `CliError` with the obstacles, or for the first
 * host that fails.
 */
export async function upgradeMembers(
  ctx: Context,
  hosts: readonly Host[],
  options: SurveyOptions,
): Promise<Survey | undefined> {
  const { goal } = options;
  const installer = new Installer(ctx, goal.release);
  let targets = await examineHosts(ctx, hosts, goal);
  const pause = resumePause(ctx, targets);
  if (pause !== undefined) {
    if (goal.isDryRun) return installer.endDryRun(targets);
    await restartTogether(installer, listUnfinished(targets, pause, goal.release), pause);
    targets = await examineHosts(ctx, hosts, goal);
  }
  const found = await survey(ctx, targets, options);
  if (found.manager !== undefined) await new Upgrade(ctx, goal).run(found, found.manager);
  return goal.isDryRun ? installer.endDryRun(targets) : found;
}

class Upgrade {
  readonly #ctx: Context;
  readonly #goal: Goal;
  readonly #installer: Installer;

  constructor(ctx: Context, goal: Goal) {
    this.#ctx = ctx;
    this.#goal = goal;
    this.#installer = new Installer(ctx, goal.release);
  }

  async run({ targets, unlockKey }: Survey, manager: Client): Promise<void> {
    const installer = this.#installer;
    const members = targets.filter(isMember);
    const waiting = members.filter((target) => !isCurrent(target, this.#goal.release));
    // Check the members that have this version already, so that a host which has failed with it
    // stops the next run too.
    for (const target of members)
      if (!waiting.includes(target)) await installer.on(target, () => installer.awaitNode(target, manager));
    const stopping = listStopping(members, this.#goal.release);
    const file = waiting.length === 0 ? '' : await this.#check(waiting, manager, stopping.some(hasManager));
    if (this.#goal.isDryRun) return;
    await installer.endPause(members.filter(({ facts }) => facts.pause !== undefined));
    await restartTogether(installer, stopping, describePause(stopping, resolve(this.#ctx.cwd, file)));
    await installer.onAll(stopping, (target) => installer.awaitDaemon(target, unlockKey));
    for (const target of stopping) await installer.on(target, () => installer.awaitNode(target, manager));
    await installer.endPause(stopping);
    const others = waiting.filter((target) => !stopping.includes(target));
    await this.#upgradeInTurn(others, manager, unlockKey);
  }

  /**
   * Writes a backup file, has the new program open it, and prints the steps that concern this
   * cluster. Returns the name of the file.
   */
  async #check(waiting: readonly Target[], manager: Client, isPaused: boolean): Promise<string> {
    const file = await this.#installer.saveState(manager, 'before-upgrade');
    const { JoinTokens } = await patiently(this.#ctx.clock, () => manager.swarm.inspect());
    await this.#installer.verify(waiting, file, JoinTokens?.Manager ?? '');
    await this.#showSteps(waiting, manager, isPaused);
    return file;
  }

  async #showSteps(waiting: readonly Target[], manager: Client, isPaused: boolean): Promise<void> {
    const ctx = this.#ctx;
    const services = await patiently(ctx.clock, () => manager.services.list());
    const steps = listSteps({
      from: waiting.map(versionOf).sort(naturally)[0] ?? '',
      to: this.#goal.release.version,
      client: clientVersion,
      isPaused,
      specs: services.map(({ Spec }) => Spec),
    });
    if (steps.length === 0) return void ctx.stderr.write('No step of the changelog concerns this cluster.\n');
    ctx.stderr.write(`Before this upgrade:\n${steps.map((step) => `- ${step}\n`).join('')}`);
    if (isInteractive(ctx) && !this.#goal.isDryRun) await confirm(ctx, [], 'Upgrade now?', 'Nothing was installed.');
  }

  /** Upgrades one node after the other. */
  async #upgradeInTurn(targets: readonly Target[], manager: Client, unlockKey: string): Promise<void> {
    const installer = this.#installer;
    const waiting = [...targets];
    while (waiting.length > 0) {
      const nodes = await patiently(this.#ctx.clock, () => steadyNodes(manager));
      const [target] = waiting.sort((a, b) => upgradeRank(a, nodes) - upgradeRank(b, nodes)).splice(0, 1) as [Target];
      await installer.on(target, async () => {
        await installer.replace(target, unlockKey);
        await installer.awaitNode(target, manager);
      });
    }
  }
}
