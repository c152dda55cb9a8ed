/** Exports and imports of this node's plain volumes. */
import { mkdtemp, realpath, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { abortable } from '../../lib/abortable.ts';
import { makeFolder, syncFolder } from '../../lib/atomic-file.ts';
import { type Clock, sleep } from '../../lib/clock.ts';
import { ClusterError, isKind } from '../../lib/errors.ts';
import type { SerialQueues } from '../../lib/serial-queue.ts';
import { unlessStalled } from '../../lib/stall.ts';
import { checkVolumeName } from '../../model/values/volume-options.ts';
import { checkUnmarked, importUser, type VolumeFacts } from '../../model/volume.ts';
import type { VolumeArchives, VolumeExport, VolumeImport } from '../executor/port.ts';
import { namesIn, removeTree } from '../system/files.ts';
import { checkRoom, refuseInnerMounts } from './confined.ts';
import { mountsIn, mountTable } from './mount-table.ts';
import { takeSnapshot } from './snapshot.ts';
import type { Packing } from './tar.ts';
import { pack, unpack } from './tar.ts';
import { isPlain, type VolumeRecords } from './volume-records.ts';

export interface ArchivesOptions {
  readonly directory: string;
  readonly clock: Clock;
  readonly records: VolumeRecords;
  /** By volume. A task that asks for one waits here. */
  readonly queues: SerialQueues<string>;
  readonly refuseUsed: (name: string) => Promise<void>;
  readonly isUsed: (name: string) => Promise<boolean>;
  readonly pauseUsers: (name: string, failure: AbortController, work: () => Promise<void>) => Promise<void>;
  readonly changed: () => void;
}

/** The time for the managers to learn of a failed import, before they place its task again. */
const reportMs = 2_000;

export class Archives implements VolumeArchives {
  readonly #options: ArchivesOptions;
  readonly #busy = new Set<string>();
  readonly #imports = new Map<string, { readonly facts: VolumeFacts; readonly done: Promise<void> }>();
  /** Archives are unpacked here, so a volume gets all files or none. Snapshots lie here too. */
  readonly #drafts: string;
  readonly #swept: Promise<void>;

  constructor(options: ArchivesOptions) {
    this.#options = options;
    this.#drafts = join(options.directory, '.imports');
    this.#swept = removeTree(this.#drafts).catch(() => {}); // the next start tries again
  }

  export(request: VolumeExport): Promise<void> {
    const failure = new AbortController();
    return unlessStalled(this.#options.clock, 'the export', (onProgress, stalled) => {
      const signal = AbortSignal.any([request.signal, failure.signal, stalled]);
      return this.#alone(request.name, () => this.#export({ ...request, onProgress, signal }, failure));
    });
  }

  async #export(request: Packing, failure: AbortController): Promise<void> {
    const { directory, queues, isUsed, pauseUsers, clock } = this.#options;
    const { name, isLive, write, onProgress, signal } = request;
    const sendFrom = async (root: string) => {
      const end = await pack(join(root, name), request, clock);
      if (root === directory) await this.#checkSource(name); // an anonymous volume goes with its task
      signal.throwIfAborted();
      await write(end);
    };
    // The tasks do not wait for a program that hangs on its disk.
    const whilePaused = (work: () => Promise<void>) =>
      queues.run(name, () => pauseUsers(name, failure, () => abortable(work(), signal)));
    const sendSnapshot = async (into: string) => {
      if (!(await succeeds(takeSnapshot({ directory, names: [name], into, whilePaused, onProgress, signal, clock }))))
        return false;
      await this.#checkSource(name);
      await sendFrom(into);
      return true;
    };
    await this.#checkSource(name);
    if (isLive) return sendFrom(directory);
    if ((await isUsed(name)) && (await succeeds(checkRoom(directory, 0))) && (await this.#inDraft(sendSnapshot)))
      return;
    signal.throwIfAborted();
    // Without a snapshot, the pause lasts until the client has read all.
    await whilePaused(() => sendFrom(directory));
  }

  async #inDraft<T>(work: (draft: string) => Promise<T>): Promise<T> {
    await this.#swept;
    await makeFolder(this.#drafts, 0o700);
    const draft = await mkdtemp(`${this.#drafts}/`);
    return work(draft).finally(() => removeTree(draft));
  }

  import(request: VolumeImport): Promise<void> {
    const { queues, clock, changed } = this.#options;
    const { name, labels } = request;
    const work = async () => {
      await this.#checkTarget(request);
      const facts = { name, labels, options: {}, createdAt: clock.now(), usedBy: importUser, usedAt: clock.now() };
      const done = this.#fill(request, facts);
      this.#imports.set(name, { facts, done });
      changed();
      await done.finally(() => (this.#imports.delete(name), changed()));
    };
    return this.#alone(name, () => queues.run(name, work));
  }

  /** Listed from the start, or a service that is deployed meanwhile would begin empty elsewhere. */
  arriving(): readonly VolumeFacts[] {
    return [...this.#imports.values()].map(({ facts }) => facts);
  }

  /** A task that came for an import must not start without it. */
  async untilImported(name: string, signal: AbortSignal = new AbortController().signal): Promise<void> {
    const done = this.#imports.get(name)?.done;
    if (done === undefined) return;
    await abortable(done, signal).catch(async () => {
      await sleep(this.#options.clock, reportMs, signal);
      throw refused(`the import of volume "${name}" has failed`);
    });
  }

  refuseBusy(name: string): void {
    if (this.#busy.has(name))
      throw new ClusterError('conflict', 'an export or import of the volume is under way: try again after it');
  }

  async #alone(name: string, work: () => Promise<void>): Promise<void> {
    checkVolumeName(name);
    this.refuseBusy(name);
    this.#busy.add(name);
    await work().finally(() => this.#busy.delete(name));
  }

  async #checkSource(name: string): Promise<void> {
    const { directory, records } = this.#options;
    const [record, mark] = [await records.read(name), await records.mark(name)];
    if (!isPlain(record ?? {}) || !(await records.hasFiles(name)))
      throw new ClusterError('not_found', 'it has no such plain volume');
    if (mark?.state !== 'old' && mark?.replaces === undefined) checkUnmarked(name, mark);
    await refuseInnerMounts(join(directory, name));
  }

  async #checkTarget({ name, replaces }: VolumeImport): Promise<void> {
    const { directory, records, refuseUsed } = this.#options;
    checkUnmarked(name, await records.mark(name));
    if (!isPlain((await records.read(name)) ?? {})) throw refused('its volume of this name is not a plain one');
    await refuseUsed(name);
    await makeFolder(directory);
    const [mount] = mountsIn(join(await realpath(directory), name), await mountTable());
    if (mount !== undefined) throw refused(`${mount} is mounted: unmount it first`);
    if (replaces !== true && (await this.#isFilled(name)))
      throw new ClusterError(
        'conflict',
        'the volume is not empty: use another name, or add --replace, which keeps its files as an old copy',
      );
    await checkRoom(directory, 0);
  }

  async #isFilled(name: string): Promise<boolean> {
    return (await namesIn(join(this.#options.directory, name, '_data'))).length > 0;
  }

  /** After a crash between this and the next rename the volume is missing, so no task starts. */
  async #setAside(name: string): Promise<void> {
    const { directory, records, clock } = this.#options;
    const old = `${name.slice(0, 200)}.old-${new Date(clock.now()).toISOString().replace(/[-:]/g, '')}`;
    await records.writeMark(old, { state: 'old', moveId: 'import', of: name });
    await records.write({ labels: {}, ...(await records.read(name)), name: old });
    await rename(join(directory, name, '_data'), join(directory, old, '_data'));
    await syncFolder(join(directory, old));
  }

  async #fill(request: VolumeImport, { name, labels, createdAt, usedBy }: VolumeFacts): Promise<void> {
    const { directory, records, clock } = this.#options;
    await this.#inDraft(async (draft) => {
      await makeFolder(join(draft, '_data'));
      await unpack(draft, request, clock);
      await checkRoom(directory, 0);
      await makeFolder(join(directory, name));
      if (request.replaces === true && (await this.#isFilled(name))) await this.#setAside(name);
      await rename(join(draft, '_data'), join(directory, name, '_data'));
      await records.writeUse(name, { usedBy, usedAt: clock.now() });
      // With a new time of creation, `prune` does not take an old copy for one of these files.
      await records.write({ name, labels, ...(await records.read(name)), createdAt });
      await syncFolder(directory);
    });
  }
}

/** False for `failed_precondition`. */
async function succeeds(work: Promise<void>): Promise<boolean> {
  try {
    await work;
    return true;
  } catch (error) {
    if (isKind(error, 'failed_precondition')) return false;
    throw error;
  }
}

function refused(message: string): ClusterError {
  return new ClusterError('failed_precondition', message);
}
