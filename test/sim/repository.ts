/**
 * A restic repository on a bad day. It checks that
 *
 * - a run offers only whole archives of what its volumes held after it began, those of a task from
 *   one moment;
 * - nothing removes a volume's last good backup, the last of an earlier folder, or a stranger's
 *   snapshot.
 */
import { buffer } from 'node:stream/consumers';
import { abortable } from '../../src/lib/abortable.ts';
import { sleep } from '../../src/lib/clock.ts';
import { ClusterError } from '../../src/lib/errors.ts';
import { between } from '../../src/lib/random.ts';
import { parseRuns, type Run } from '../../src/manager/backups/catalogue.ts';
import type { Repository, Snapshot } from '../../src/manager/backups/repository.ts';
import { type Archive, unpack } from './archives.ts';
import { clusterId } from './dialer.ts';
import type { ProcessClock } from './process-clock.ts';
import type { World } from './world.ts';

const ownHost = `tscluster-${clusterId}`;
const dayMs = 86_400_000;

export class SimRepository {
  /** `full`: it takes no snapshot. `damaged`: each read fails after its last byte. */
  fault: 'stalls' | 'fails' | 'full' | 'damaged' | undefined;
  /** What happens to the prune of an erasure, after its snapshots are gone. */
  pruning: 'stalls' | 'fails' | undefined;
  /** An erasure has removed its snapshots, and not yet their data. */
  hasUnusedData = false;
  /** Another program prunes it. */
  isLocked = false;
  /** How often it was checked without a snapshot. */
  checks = 0;
  /** The ids that a listing leaves out, as restic does with a snapshot that it cannot load. */
  readonly unreadable = new Set<string>();
  /** Each call that would change it. */
  readonly changes: string[] = [];
  snapshots: readonly Snapshot[] = [];
  readonly #world: World;
  readonly #bytes = new Map<string, Buffer>();
  readonly #beganAt = new Map<string, number>();

  constructor(world: World) {
    this.#world = world;
  }

  get runs(): readonly Run[] {
    return parseRuns(this.snapshots.filter(({ host }) => host === ownHost));
  }

  /** What a restore could use, oldest first. */
  archives(volume?: string): readonly (Archive & { readonly id: string })[] {
    return this.runs
      .flatMap(({ volumes }) => volumes.map(({ snapshot: { id } }) => ({ id, ...this.#archiveIn(id) })))
      .filter((archive) => archive.volume === (volume ?? archive.volume))
      .sort((one, other) => one.copiedAt - other.copiedAt);
  }

  /** By the world's monotonic clock, whatever the leader's said. */
  beganAt(runId: string): number {
    return this.#beganAt.get(runId) ?? 0;
  }

  add(header: Omit<Snapshot, 'id'>, bytes: Buffer): Snapshot {
    const snapshot = { ...header, id: `snapshot-${this.#bytes.size}` };
    this.#bytes.set(snapshot.id, bytes);
    this.snapshots = [...this.snapshots, snapshot];
    return snapshot;
  }

  /** Dates all runs back, since no simulation lasts for days. */
  age(days: number): void {
    const older = (tag: string) => (tag.startsWith('at=') ? `at=${Number(tag.slice(3)) - days * dayMs}` : tag);
    this.snapshots = this.snapshots.map((one) => ({ ...one, tags: one.tags.map(older) }));
  }

  /** As one process sees it. A call of a process that dies has no effect. */
  open(process: ProcessClock): Repository {
    const reach = async (signal: AbortSignal) => {
      do await sleep(process, between(this.#world.random, 20, 300), signal);
      while (this.fault === 'stalls');
      if (this.fault === 'fails') throw failed('connection refused');
    };
    const [self, bytesOf] = [this, (id: string) => this.snapshots.some((one) => one.id === id) && this.#bytes.get(id)];
    return {
      withoutCache: () => this.open(process),
      checkWritable: async (signal) => {
        this.checks += 1;
        await reach(signal);
        await reach(signal); // it writes a lock, and removes it
        if (this.isLocked) throw failed('repository is already locked exclusively');
      },
      open: (signal) => reach(signal).then(() => 'the-repository'),
      create: (signal) => reach(signal).then(() => Promise.reject(failed('config file already exists'))),
      unlock: (signal) => reach(signal).then(() => void this.changes.push('unlock')),
      ids: (signal) => reach(signal).then(() => this.snapshots.map(({ id }) => id)),
      snapshots: (signal) => reach(signal).then(() => this.snapshots.filter(({ id }) => !this.unreadable.has(id))),
      save: async (header, input, signal) => {
        this.changes.push(`save ${header.path}`);
        await reach(signal);
        const bytes = await abortable(buffer(input), signal);
        await reach(signal);
        if (this.isLocked) throw failed('repository is already locked exclusively');
        if (this.fault === 'full') throw failed('no space left on device');
        this.#checkRun(this.add(header, bytes), process);
      },
      async *read({ id }, signal) {
        await reach(signal);
        const bytes = bytesOf(id);
        if (!bytes) throw failed('no matching ID found');
        yield bytes.subarray(0, 20);
        await reach(signal);
        yield bytes.subarray(20);
        if (self.fault === 'damaged') throw failed('ciphertext verification failed');
      },
      forget: (ids, signal) => reach(signal).then(() => this.#forget(ids)),
      erase: async (ids, signal) => {
        await reach(signal);
        if (this.isLocked) throw failed('repository is already locked exclusively');
        this.changes.push('erase');
        this.snapshots = this.snapshots.filter(({ id }) => !ids.includes(id));
        this.hasUnusedData = true;
        do await reach(signal);
        while (this.pruning === 'stalls');
        if (this.pruning === 'fails') throw failed('403 Forbidden');
        this.hasUnusedData = false;
      },
    };
  }

  #archiveIn(id: string): Archive | undefined {
    return unpack(this.#bytes.get(id));
  }

  #checkRun(manifest: Snapshot, process: ProcessClock): void {
    const run = this.runs.find(({ state }) => state === manifest);
    if (run === undefined) return;
    const fail = (why: string) => this.#world.fail(`backup ${run.id} ${why}`);
    const beganAt = run.at - this.#world.skewOf(process.host);
    this.#beganAt.set(run.id, beganAt - this.#world.clock.now() + this.#world.clock.monotonic());
    const moments = new Map<string, number>();
    for (const { volume, snapshot, slots, hostname } of run.volumes) {
      const archive = this.#archiveIn(snapshot.id);
      if (archive === undefined) return fail(`offers a cut archive of ${volume}`);
      if (archive.volume !== volume) fail(`offers ${archive.volume} as ${volume}`);
      if (!archive.wasLatest || archive.copiedAt < beganAt) fail(`offers old files of ${volume}: ${archive.text}`);
      moments.set(`${hostname} ${slots.join()} ${volume}`, archive.copiedAt);
    }
    for (const [key, at] of moments) {
      const group = key.slice(0, key.lastIndexOf(' ') + 1);
      if ([...moments].some(([other, time]) => other.startsWith(group) && time !== at))
        fail(`has the volumes of ${group}from several moments`);
    }
  }

  #forget(ids: readonly string[]): void {
    this.changes.push('forget');
    const all = this.archives();
    for (const [at, { id, volume, folder }] of all.entries()) {
      const next = all.slice(at + 1).find((one) => one.volume === volume);
      if (next?.folder !== folder && ids.includes(id))
        this.#world.fail(`retention removes the last backup of ${next ? 'an earlier folder of ' : ''}${volume}`);
    }
    if (this.snapshots.some(({ id, host }) => host !== ownHost && ids.includes(id)))
      this.#world.fail("retention removes a stranger's snapshot");
    this.snapshots = this.snapshots.filter(({ id }) => !ids.includes(id));
    for (const { id, volume } of all)
      if (!ids.includes(id) && !this.archives(volume).some((one) => one.id === id))
        this.#world.fail(`retention removes the manifest of a backup of ${volume} that it keeps`);
  }
}

function failed(why: string): ClusterError {
  return new ClusterError('failed_precondition', `restic: ${why}`);
}
