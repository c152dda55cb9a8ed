/** The operator's commands on the repository. `Restores` knows what each may give up. */

import { sleep } from '../../../src/lib/clock.ts';
import type { BackupJob, BackupRequest } from '../../../src/model/messages/backups.ts';
import type { Archive } from '../archives.ts';
import type { SimRepository } from '../repository.ts';
import { builds, pushBuild } from './objects.ts';
import type { Overlaps } from './overlaps.ts';
import type { Terminal } from './terminal.ts';

export class BackupCommands {
  readonly #terminal: Terminal;
  readonly #repository: SimRepository;
  readonly #overlaps: Overlaps;
  /** A cluster from a state file knows no later backup. By the world's clock. */
  knownSince = 0;

  constructor(terminal: Terminal, repository: SimRepository, overlaps: Overlaps) {
    this.#terminal = terminal;
    this.#repository = repository;
    this.#overlaps = overlaps;
  }

  /** The newest backup of the volume's present data, unless a user has chosen to do without. */
  newestOf(volume: string): Archive | undefined {
    const { files, clock } = this.#terminal.world;
    const since = Math.max(this.knownSince, files.existsSince(volume) + clock.now() - clock.monotonic());
    const newest = this.#repository.archives(volume).at(-1);
    return newest !== undefined && newest.copiedAt > since && !files.mayStartEmpty(volume) ? newest : undefined;
  }

  findLastCopied(volume: string, until: number): Archive | undefined {
    return this.#repository.archives(volume).findLast(({ copiedAt }) => copiedAt <= until);
  }

  restore(volume: string): Promise<unknown> {
    const terminal = this.#terminal;
    if (terminal.oneIn(6)) return this.work({ kind: 'restore', of: 'all', partial: true });
    return this.work({
      kind: 'restore',
      of: { volume },
      partial: true,
      force: !terminal.oneIn(4),
      ...(terminal.oneIn(5) && { node: terminal.anyHost() }),
      ...(terminal.oneIn(5) && { at: terminal.pick(this.#repository.runs)?.id }),
    });
  }

  resume(): Promise<unknown> {
    return this.#terminal.call('resume backups', 'backups.resume', {});
  }

  /** Follows the work to its end. Undefined: its leader is lost. */
  async work(request: BackupRequest): Promise<BackupJob | undefined> {
    const { world } = this.#terminal;
    const end = world.restores.begin(request);
    const process = world.leader()?.process;
    let job: BackupJob | undefined;
    const { outcome, said } = await this.#terminal.attempt(`backups ${JSON.stringify(request)}`, async (backend) => {
      job = await backend.call('backups.begin', { work: request });
    });
    while (job?.IsOver === false && process?.clock.alive === true) {
      // A run gives way before a restore prints its first line.
      const backup = this.#terminal.view?.cluster()?.backups?.running !== undefined;
      await sleep(world.clock, 100);
      if (!process.clock.alive || process.clock.frozen) continue;
      if (!process.raft.isLeader()) break;
      const { ID: id } = job;
      await this.#terminal.send(process, async (backend) => {
        job = await backend.call('backups.job', { id, from: 0 });
      });
      const volume = job.Lines.map((line) => /^restoring (\S+) on node/i.exec(line)?.[1]).findLast(Boolean);
      if (volume !== undefined) this.#overlaps.look({ 'volume restore': [volume], backup });
    }
    const refusal = { ID: '', IsOver: true, Lines: [], Warnings: [], Failures: [said], Services: [] };
    const result = outcome === 'refused' ? refusal : job?.IsOver ? job : undefined;
    world.trace(`operator: ${request.kind} ends: ${result ? [...result.Lines, ...result.Failures].join('; ') : '?'}`);
    end(result);
    return result;
  }

  /**
   * Once the cluster has settled: a run saves each volume in use, and the repository is whole.
   * `mountDisk` brings a lost folder back, or returns false.
   */
  async check(used: readonly string[], mountDisk: (volume: string) => Promise<void> | false): Promise<void> {
    const { world } = this.#terminal;
    for (const { volumes } of world.agents) volumes.passMs = 100;
    await this.resume();
    while (this.#terminal.view?.cluster()?.backups?.running) await sleep(world.clock, 500);
    let failures = await this.#failuresOf('run');
    // A backup in a file names images, but holds none.
    if (/has no copy of/i.test(failures) && Number.isFinite(world.msSinceRecovery)) {
      for (const build of builds) await pushBuild(this.#terminal, build);
      failures = await this.#failuresOf('run');
    }
    // No task waits for the folder of a job that has completed, so only the run tells of its loss.
    for (let lost = lostIn(failures); lost !== undefined && used.includes(lost.name); lost = lostIn(failures)) {
      const mounted = mountDisk(lost.name);
      if (mounted === false) break;
      await mounted;
      failures = await this.#failuresOf('run');
    }
    // Runs rightly go on complaining of a lost folder that no service needs, until its owner deletes it.
    for (let lost = lostIn(failures); lost !== undefined && !used.includes(lost.name); lost = lostIn(failures)) {
      const { name, node } = lost;
      if (world.files.holdersOf(name).some((host) => host.name === node)) break;
      const request = { name, node, force: false };
      if ((await this.#terminal.call(`delete ${name} on ${node}`, 'volume.remove', request)) !== 'done') break;
      failures = await this.#failuresOf('run');
    }
    failures ||= await this.#failuresOf('check');
    if (failures !== '') world.fail(`the last backup fails: ${failures}`);
    const saved = this.#repository.runs.at(-1)?.volumes.map(({ volume }) => volume) ?? [];
    for (const volume of used.filter((one) => world.files.holdersOf(one).length > 0))
      if (!saved.includes(volume)) world.fail(`the last backup lacks "${volume}"`);
  }

  async #failuresOf(kind: 'run' | 'check'): Promise<string> {
    return (await this.work({ kind }))?.Failures.join('\n') ?? 'no answer';
  }
}

function lostIn(failures: string): { readonly name: string; readonly node: string } | undefined {
  const [, node, name] = /on node (\S+): the node does not have the current files of (\S+)/i.exec(failures) ?? [];
  return node === undefined || name === undefined ? undefined : { name, node };
}
