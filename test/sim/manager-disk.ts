/** The disk of a simulated manager: it outlives the process, and can be slow, hang, or be copied. */
import type { LogStore, OpenedLog } from 'raft-ts';
import { MemoryLogStore, MemorySnapshotStore } from 'raft-ts/sim';
import { between } from '../../src/lib/random.ts';
import type { RaftPorts } from '../../src/manager/raft/member.ts';
import { raftRuntime } from '../../src/manager/raft/runtime.ts';
import type { World } from './world.ts';

export interface RaftFiles {
  readonly log: MemoryLogStore;
  readonly snapshots: MemorySnapshotStore;
}

export class ManagerDisk {
  /** Every sync takes long. */
  slow = false;
  files: RaftFiles;
  readonly #world: World;
  /** Faults may overlap. */
  #hangs = 0;
  /** The writes that wait for the end of the hang, oldest first. */
  #held: { readonly sinceMs: number; readonly write: () => void }[] = [];

  constructor(world: World) {
    this.#world = world;
    this.files = this.#empty();
  }

  get hangs(): boolean {
    return this.#hangs > 0;
  }

  /** When each write with entries or a vote began that still hangs. */
  get heldSince(): readonly number[] {
    return this.#held.map(({ sinceMs }) => sinceMs).filter(Number.isFinite);
  }

  /** No write ends until the returned function is called. */
  hang(): () => void {
    this.#hangs += 1;
    return () => {
      this.#hangs -= 1;
      if (!this.hangs) for (const { write } of this.#held.splice(0)) write();
    };
  }

  /** For one start of the process. */
  session(): Pick<RaftPorts, 'log' | 'snapshots'> {
    const log = this.files.log.session();
    const append: LogStore['append'] = (batch) => {
      if (!this.hangs) return log.append(batch);
      const sinceMs = batch.sync ? this.#world.clock.monotonic() : Number.NaN;
      const written = new Promise<void>((resolve) => {
        this.#held.push({ sinceMs, write: () => resolve(log.append(batch)) });
      });
      return batch.sync ? written : Promise.resolve();
    };
    return { log: { ...log, append }, snapshots: this.files.snapshots.session() };
  }

  /** Unsynced writes are lost. */
  crash(): void {
    this.#held = [];
    this.files.log.crash();
    this.files.snapshots.crash();
  }

  wipe(): void {
    this.files = this.#empty();
  }

  get durable(): OpenedLog {
    return this.files.log.durable;
  }

  /** What a snapshot of the virtual machine would have now. */
  async copy(): Promise<RaftFiles> {
    const { hardState, snapshot, entries } = this.durable;
    const copy = this.#empty();
    const stored = snapshot && (await this.files.snapshots.open(snapshot.id));
    const meta = stored && (await copy.snapshots.create(stored.meta, stored.chunks));
    await copy.log.open();
    void copy.log.append({ hardState, entries, sync: true, ...(meta && { snapshot: meta }) });
    await copy.log.close();
    return copy;
  }

  #empty(): RaftFiles {
    const { clock, random } = this.#world;
    const syncDelayMs = () => between(random, 0, this.slow ? 400 : 5);
    const log = new MemoryLogStore({ runtime: raftRuntime(clock, random), syncDelayMs });
    return { log, snapshots: new MemorySnapshotStore() };
  }
}
