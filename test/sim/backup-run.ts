/** A scripted run with a repository, and the commands of an owner who has backups. */
import { expect } from 'vitest';
import { ClusterError } from '../../src/lib/errors.ts';
import type { BackupJob, BackupRequest } from '../../src/model/messages/backups.ts';
import { fetchState } from '../../src/node/recovery/offsite.ts';
import { backupProblems } from '../../src/problems/backups.ts';
import { factsOf } from '../../src/problems/facts.ts';
import { ProcessClock } from './process-clock.ts';
import { SimRepository } from './repository.ts';
import { Run, specOf } from './run.ts';

type Restore = Omit<Extract<BackupRequest, { kind: 'restore' }>, 'kind' | 'of'>;

export class BackupRun extends Run {
  readonly repository = new SimRepository(this.world);
  /** What the notifier has sent. */
  readonly messages: string[] = [];

  async setUp(): Promise<this> {
    for (const manager of this.world.managers)
      manager.internet = (clock) => ({
        repositoryOf: () => this.repository.open(clock),
        send: async ({ body }) => {
          this.messages.push(String(body));
          if (body !== undefined) this.world.silence.heard(JSON.parse(body).text);
          return { status: 200, body: '', header: () => undefined };
        },
      });
    await this.world.setUp();
    const Data = btoa('RESTIC_REPOSITORY=rest:https://backups.test\nRESTIC_PASSWORD=secret\n');
    await this.call('secret.create', { spec: { Name: 'offsite', Data } });
    expect(await this.configure({ 'backup-to': 'offsite', 'backup-keep': '1d' })).toBe('');
    return this;
  }

  configure(settings: Readonly<Record<string, string>>): Promise<string> {
    const { spec, meta } = this.view.cluster();
    const labels = Object.fromEntries(Object.entries(settings).map(([name, value]) => [`tscluster.${name}`, value]));
    return this.call('cluster.update', {
      version: meta.version,
      spec: { ...spec, Labels: { ...spec.Labels, ...labels } },
    });
  }

  /** The service starts on `host`, and may then run anywhere. */
  async deploy(name: string, volumes: string[], host: string, more = {}): Promise<void> {
    await this.put(specOf(name, volumes, [`node.hostname==${host}`], more), 0);
    await this.until(`${name} runs`, () => this.at(volumes[0]) === host);
    await this.put(specOf(name, volumes, [], more), 1_000);
  }

  /** Returns what tells how far the work is, for as long as this leader lives. */
  async begin(work: BackupRequest): Promise<() => BackupJob | undefined> {
    const process = this.world.leader()?.process;
    let job: BackupJob | undefined;
    const follow = async () => {
      const end = this.world.restores.begin(work);
      await poll().catch(refused);
      end(job);
    };
    const poll = async () => {
      const { backend } = process.manager;
      for (job = await backend.call('backups.begin', { work }); !job.IsOver;) {
        await new Promise((resolve) => process.clock.timer(50, resolve));
        job = await backend.call('backups.job', { id: job.ID, from: 0 });
      }
    };
    const refused = (error: unknown) => {
      if (!(error instanceof ClusterError) || error.kind === 'internal') throw error;
      job = { ID: '', IsOver: true, Lines: [], Warnings: [], Failures: [error.message], Services: [] };
    };
    if (process?.clock.frozen === false) this.world.run(follow());
    await this.world.pass(20);
    return () => job;
  }

  async end(job: () => BackupJob | undefined): Promise<BackupJob> {
    await this.until('the work ends', () => job()?.IsOver);
    return job();
  }

  async work(request: BackupRequest): Promise<BackupJob> {
    return this.end(await this.begin(request));
  }

  /** Returns the id of a run that has saved everything. */
  async save(): Promise<string> {
    const { ID, Failures, Warnings } = await this.work({ kind: 'run' });
    expect([...Failures, ...Warnings]).toEqual([]);
    return ID;
  }

  restore(volume: string, more: Restore = {}): Promise<BackupJob> {
    return this.work({ kind: 'restore', of: volume === 'all' ? volume : { volume }, ...more });
  }

  step(job: () => BackupJob | undefined, text: string): Promise<void> {
    return this.until(text, () => job()?.Step?.Text.startsWith(text));
  }

  async powerOff(name: string): Promise<void> {
    this.host(name).powerOff();
    await this.until(`${name} is down`, () => this.view.get('node', name)?.status.state === 'down');
  }

  /** The host is gone for good, which allows no task to start empty. */
  burn(name: string): void {
    const host = this.host(name);
    for (const volume of host.volumes.disk.contents.keys()) this.world.files.destroyed(volume, host);
    this.world.scrap(host);
  }

  async remove(name: string): Promise<void> {
    this.burn(name);
    expect(await this.call('node.remove', { id: name, force: true })).toBe('');
    await this.world.pass(8_000);
  }

  async elect(): Promise<void> {
    const leader = this.world.leader();
    leader.crash();
    await this.until('another leads', () => this.world.leader());
    this.world.run(leader.start());
    await this.world.pass(2_000);
  }

  /** `restore --from`, after all managers have lost their disks. */
  async restoreCluster(): Promise<void> {
    const { world } = this;
    for (const manager of world.managers) manager.crash();
    for (const manager of world.managers) manager.loseLog();
    const repository = this.repository.open(new ProcessClock(world.clock, 'new'));
    world.run(fetchState(repository, '').then(({ file }) => world.managers[0].restore(file, true)));
    await world.until(() => (world.leader() ? undefined : 'nobody leads'), 30_000);
    await world.pass(2_000);
  }

  problems(): readonly string[] {
    const { manager, clock } = this.world.leader().process;
    return [...backupProblems(factsOf(manager.backend, {}, clock.now()))].map(({ code }) => code);
  }
}

/** `db` runs on a1, and has a backup. */
export async function withBackup({ volumes = ['data'], more = {}, options = {} } = {}): Promise<BackupRun> {
  const run = await new BackupRun(2, 5, { hasAgentOnManager: true, ...options }).setUp();
  await run.deploy('db', volumes, 'a1', more);
  await run.save();
  return run;
}
