/** What `install` does on each host, and how it reports that. */
import type { Client } from '../../client/index.ts';
import { assert } from '../../lib/assert.ts';
import { messageOf } from '../../lib/errors.ts';
import { backup, readBackup } from '../cluster/backup.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import type { Gate } from './host.ts';
import { notYet, patiently, steadyNodes } from './patience.ts';
import { hasManager } from './pause.ts';
import { isCurrent } from './plan.ts';
import type { Package, Release } from './release.ts';
import { aptLog } from './scripts.ts';
import { refuse, type Target } from './survey.ts';

/** How many hosts get the package at once. */
const parallelMax = 5;

export class Installer {
  readonly #ctx: Context;
  readonly #release: Release;

  constructor(ctx: Context, release: Release) {
    this.#ctx = ctx;
    this.#release = release;
  }

  /** Writes a backup file to the current folder, and returns its name. */
  async saveState(manager: Client, prefix: string): Promise<string> {
    const ctx = this.#ctx;
    const file = `${prefix}-${new Date(ctx.clock.now()).toISOString().replace(/[-:]|\.\d+/g, '')}.backup`;
    await patiently(ctx.clock, () => backup({ ...ctx, client: async () => manager }, file));
    return file;
  }

  /**
   * Has the release's program open a backup file on a manager among `targets`. Workers read no
   * state, and must not see it. Errors: a `CliError` if the program fails.
   */
  async verify(targets: readonly Target[], file: string, secret: string): Promise<void> {
    const { version } = this.#release;
    const target = targets.find(hasManager);
    if (target === undefined) return;
    const bytes = await readBackup(this.#ctx, file);
    this.say(target, `opening the backup with ${version}, in a temporary folder`);
    try {
      await target.host.verify(this.#getPackage(target), bytes, secret);
    } catch (error) {
      refuse([`${target.name}: ${version} could not open ${file}:`, ...messageOf(error).split('\n')]);
    }
  }

  endDryRun(targets: readonly Target[]): undefined {
    const { version } = this.#release;
    for (const target of targets) {
      const change = isCurrent(target, this.#release) ? `has ${version}` : `would get ${version}`;
      this.say(target, target.facts.hasIdentity ? change : `${change}, and would become a node`);
    }
    this.#ctx.stderr.write('This was a dry run, so nothing was installed.\n');
  }

  /** Sends the package's file, unless the host has the package. */
  async stage(target: Target): Promise<void> {
    if (target.facts.installed === this.#release.version) return;
    this.say(target, 'sending the package');
    await target.host.stage(this.#getPackage(target));
  }

  /** Installs the package, unless the host has it. `isStaged`: the host has its file already. */
  async install(target: Target, isStaged = false): Promise<void> {
    const { version } = this.#release;
    const { facts, info, host } = target;
    if (facts.installed === version) return;
    const step = info === undefined ? `installing ${version}` : `replacing ${info.ServerVersion} with ${version}`;
    this.say(target, `${step} (apt may take minutes, and writes to ${aptLog})`);
    await (isStaged ? host.installStaged(this.#getPackage(target)) : host.install(this.#getPackage(target)));
  }

  /** Gives a member the release with one restart of its daemon. */
  async replace(target: Target, unlockKey?: string): Promise<void> {
    await this.install(target);
    await this.awaitDaemon(target, unlockKey);
  }

  /**
   * Waits until the host's daemon runs the new version, and restarts the daemon if needed. The
   * package's own restart does not report a failure, and a host's policy may forbid that restart.
   * With `unlockKey`, it unlocks a locked daemon.
   */
  async awaitDaemon(target: Target, unlockKey = ''): Promise<void> {
    const { host } = target;
    const { version } = this.#release;
    let info = await host.client.info().catch(() => undefined);
    if (info?.ServerVersion !== version) {
      this.say(target, 'starting the daemon');
      await host.start();
      info = await patiently(this.#ctx.clock, () => host.client.info());
    }
    if (info.ServerVersion !== version)
      throw new Error(`its daemon is ${info.ServerVersion}, not ${version}: see "systemctl cat tscluster"`);
    if (info.Swarm.LocalNodeState === 'locked' && unlockKey !== '') await host.client.swarm.unlock(unlockKey);
  }

  /**
   * Waits until the host's node is ready with the new version, and all managers follow a leader.
   */
  async awaitNode(target: Target, manager: Client): Promise<void> {
    const { version } = this.#release;
    const { client } = target.host;
    const role = await patiently(this.#ctx.clock, async () => {
      const { Swarm } = await client.info();
      // A manager that shows its own new version has caught up with the log.
      const nodes = await steadyNodes(Swarm.ControlAvailable ? client : manager);
      const node = nodes.find(({ ID }) => ID === Swarm.NodeID);
      if (node?.Status.State !== 'ready' || node.Description.Engine?.EngineVersion !== version)
        throw notYet(Swarm.Error || `it has not reported to the managers with ${version}`);
      return node.Spec.Role;
    });
    this.say(target, `ready, a ${role} with ${version}`);
  }

  endPause(targets: readonly Target[]): Promise<void> {
    return this.onAll(targets, ({ host }) => host.endPause());
  }

  /** Runs a step of one host. Errors: a `CliError` with the end of that host's journal. */
  async on({ host }: Target, step: () => Promise<void>): Promise<void> {
    try {
      await step();
    } catch (error) {
      if (error instanceof CliError) throw error;
      const journal = await host.readJournal().catch(() => '');
      const head = journal === '' ? '' : `The journal of ${host.name} ends with:\n${journal}\n`;
      throw new CliError(
        `${head}Error: ${host.name}: ${messageOf(error)}\nWhen that is mended, the same command completes the work.`,
      );
    }
  }

  /**
   * Runs a step on all these hosts at once, and fails only when all steps have ended. The gate
   * opens when every step has reached it, so that no slow login leaves one manager behind the
   * others.
   */
  async onAll(targets: readonly Target[], step: (target: Target, gate: Gate) => Promise<void>): Promise<void> {
    const opened = Promise.withResolvers<void>();
    opened.promise.catch(() => {}); // not every step has a gate
    let missing = targets.length;
    const gate = () => {
      if (--missing === 0) opened.resolve();
      return opened.promise;
    };
    const steps = targets.map((target) => this.on(target, () => step(target, gate)));
    Promise.all(steps).catch(opened.reject);
    await Promise.allSettled(steps);
    await Promise.all(steps);
  }

  /** Runs a step that sends the package on a few of these hosts at a time. */
  async inBatches(targets: readonly Target[], step: (target: Target) => Promise<void>): Promise<void> {
    for (let at = 0; at < targets.length; at += parallelMax)
      await this.onAll(targets.slice(at, at + parallelMax), step);
  }

  say({ name }: Target, text: string): void {
    this.#ctx.stderr.write(`${name}: ${text}\n`);
  }

  #getPackage({ facts }: Target): Package {
    const file = this.#release.packages.get(facts.arch);
    assert(file !== undefined, 'the survey has found a package for each host');
    return file;
  }
}
