/** Exports, backups and imports of this node's local volumes. */

import { realpath, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { abortable } from '../../lib/abortable.ts';
import { makeFolder, syncFolder } from '../../lib/atomic-file.ts';
import { type Clock, sleep } from '../../lib/clock.ts';
import { ClusterError, isKind, refused } from '../../lib/errors.ts';
import type { SerialQueues } from '../../lib/serial-queue.ts';
import { unlessStalled } from '../../lib/stall.ts';
import type { ImportTarget } from '../../model/messages/node-request.ts';
import { formatDuration } from '../../model/values/duration.ts';
import { checkVolumeName } from '../../model/values/volume-options.ts';
import { nameOldCopy } from '../../model/volumes/replaced-copy.ts';
import { checkUnmarked, importUser, type VolumeFacts } from '../../model/volumes/volume.ts';
import type { VolumeArchives, VolumeExport, VolumeImport, VolumesSave } from '../executor/port.ts';
import { hasEntries } from '../system/files.ts';
import { checkRoom, measureRoom, refuseInnerMounts, watchRoom } from './confined.ts';
import type { DraftOf, Drafts } from './drafts.ts';
import { listMountsIn, mountTable } from './mount-table.ts';
import { chooseSnapshotDisk, findDisk } from './own-disks.ts';
import { takeSnapshot } from './snapshot.ts';
import type { Swaps } from './swaps.ts';
import type { Packing } from './tar.ts';
import { pack, unpack } from './tar.ts';
import { isLocal, type VolumeRecords } from './volume-records.ts';

export interface ArchivesOptions {
  readonly directory: string;
  readonly clock: Clock;
  readonly records: VolumeRecords;
  readonly swaps: Swaps;
  /**
   * The folders in which archives are unpacked, so that a volume gets all files or none. Snapshots
   * lie there too.
   */
  readonly drafts: Drafts;
  /** The queue of each volume. A task that asks for a volume waits in its queue. */
  readonly queues: SerialQueues<string>;
  readonly refuseUsed: (name: string) => Promise<void>;
  readonly isUsed: (name: string) => Promise<boolean>;
  readonly pauseUsers: (names: readonly string[], failure: AbortController, work: () => Promise<void>) => Promise<void>;
  readonly changed: () => void;
}

/** What an export or a backup needs to pause the tasks of its volumes. */
interface Pausing {
  readonly names: readonly string[];
  /** Absent: the pause may last as long as its work. */
  readonly pauseLimitMs?: number;
  /** Aborts when the pause has to end early. */
  readonly failure: AbortController;
  /** Aborts with `failure`, too. */
  readonly signal: AbortSignal;
  readonly onProgress: () => void;
}

/** The time for the managers to learn of a failed import, before they place its task again. */
const reportMs = 2_000;

export class Archives implements VolumeArchives {
  readonly #options: ArchivesOptions;
  readonly #busy = new Set<string>();
  readonly #imports = new Map<string, { readonly facts: VolumeFacts; readonly done: Promise<void> }>();

  constructor(options: ArchivesOptions) {
    this.#options = options;
  }

  export(request: VolumeExport): Promise<void> {
    const failure = new AbortController();
    return unlessStalled(this.#options.clock, 'the export', (onProgress, stalled) => {
      const signal = AbortSignal.any([request.signal, failure.signal, stalled]);
      return this.#runLocked([request.name], () => this.#export({ ...request, onProgress, signal }, failure));
    });
  }

  async #export(request: Packing, failure: AbortController): Promise<void> {
    const { directory, drafts, clock, isUsed } = this.#options;
    const { name, isLive, write, onProgress, signal } = request;
    const sendFrom = async (root: string) => {
      const end = await pack(join(root, name), request, clock);
      if (root === directory) await this.#checkSource(name); // an anonymous volume goes with its task
      signal.throwIfAborted();
      await write(end);
    };
    const pausing = { names: [name], failure, signal, onProgress };
    const sendSnapshot = async (into: DraftOf) => {
      if (!(await succeeds(this.#snapshot(pausing, into)))) return false;
      await this.#checkSource(name);
      await this.#watchRoomDuring([into(name)], failure, () => sendFrom(into(name)));
      return true;
    };
    await this.#checkSource(name);
    if (isLive) return sendFrom(directory);
    const hasRoom = async () => succeeds(checkRoom(await chooseSnapshotDisk(directory, name), 0));
    if ((await isUsed(name)) && (await hasRoom()) && (await drafts.during([name], chooseSnapshotDisk, sendSnapshot)))
      return;
    signal.throwIfAborted();
    // Without a snapshot, the pause lasts until the client has read all.
    await this.#pauseDuring(pausing, () => sendFrom(directory));
  }

  save(request: VolumesSave): Promise<void> {
    const { directory, drafts, clock } = this.#options;
    const { names, isLive, write, onChanged } = request;
    const failure = new AbortController();
    return unlessStalled(clock, 'the backup', (onStep, stalled) => {
      const signal = AbortSignal.any([request.signal, failure.signal, stalled]);
      const onProgress = () => (onStep(), request.onProgress());
      const sendFrom = async (rootOf: (name: string) => string, pausedMs: number) => {
        request.onCopied(pausedMs);
        for (const name of names) {
          const end = await pack(
            join(rootOf(name), name),
            { name, isLive, write, onChanged, onProgress, signal },
            clock,
          );
          await write(end);
          await write(new Uint8Array());
        }
      };
      return this.#runLocked(names, async () => {
        for (const name of names) await this.#checkSource(name);
        if (isLive) return sendFrom(() => directory, 0);
        // A snapshot is taken even if no task runs, since a task that starts must not wait for the
        // upload.
        await drafts.during(names, chooseSnapshotDisk, async (into) => {
          const pausedMs = await this.#snapshot({ ...request, failure, onProgress, signal }, into);
          for (const name of names) await this.#checkSource(name);
          await this.#watchRoomDuring(names.map(into), failure, () => sendFrom(into, pausedMs));
        });
      });
    });
  }

  /**
   * Runs `upload`, and aborts `failure` if the disk of a draft gets too full. An upload may take
   * hours, in which tasks may need the room that their snapshots take.
   */
  async #watchRoomDuring(
    drafts: readonly string[],
    failure: AbortController,
    upload: () => Promise<void>,
  ): Promise<void> {
    const over = new AbortController();
    for (const draft of new Set(drafts))
      watchRoom(draft, this.#options.clock, over.signal).catch((error: unknown) => {
        if (!over.signal.aborted) failure.abort(error);
      });
    await upload().finally(() => over.abort());
  }

  /** Copies the volumes as of one moment, and returns how long tasks were paused. */
  async #snapshot(pausing: Pausing, into: DraftOf): Promise<number> {
    const { directory, clock } = this.#options;
    const { names, onProgress, signal } = pausing;
    let pausedMs = 0;
    const whilePaused = async (work: () => Promise<void>) => {
      pausedMs = await this.#pauseDuring(pausing, work);
    };
    await takeSnapshot({ directory, names, into, whilePaused, onProgress, signal, clock });
    return pausedMs;
  }

  /** Runs `work` while the volumes' tasks are paused, and returns for how long: 0 without tasks. */
  #pauseDuring({ names, pauseLimitMs, failure, signal }: Pausing, work: () => Promise<void>): Promise<number> {
    const { isUsed, pauseUsers, clock } = this.#options;
    return this.#runInQueues(names, async () => {
      const hasTasks = (await Promise.all(names.map(isUsed))).includes(true);
      const began = clock.monotonic();
      const cancel =
        hasTasks && pauseLimitMs !== undefined
          ? clock.timer(pauseLimitMs, () => failure.abort(makePauseError(pauseLimitMs)))
          : undefined;
      // The tasks do not wait for a program that hangs on its disk.
      await pauseUsers(names, failure, () => abortable(work(), signal)).finally(cancel);
      return hasTasks ? Math.round(clock.monotonic() - began) : 0;
    });
  }

  /** Runs `work` while no task can begin to use one of the volumes. */
  #runInQueues<T>([name, ...others]: readonly string[], work: () => Promise<T>): Promise<T> {
    return name === undefined ? work() : this.#options.queues.run(name, () => this.#runInQueues(others, work));
  }

  async checkImport(name: string): Promise<ImportTarget> {
    checkVolumeName(name);
    try {
      await this.#checkFolder(name);
    } catch (error) {
      if (isKind(error, 'failed_precondition')) return { refusal: error.message };
      throw error;
    }
    await this.#options.drafts.swept;
    // The room is not reported during an export, import or backup, because the room of its draft
    // comes back: a restore ends a backup that is under way.
    const wasBusy = this.#busy.size > 0;
    const room = await measureRoom(await findDisk(this.#options.directory, name));
    return wasBusy || this.#busy.size > 0 ? {} : { room };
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
    return this.#runLocked([name], () => queues.run(name, work));
  }

  /**
   * Lists the volumes whose import is under way. A service that is deployed meanwhile would
   * otherwise begin empty elsewhere.
   */
  arriving(): readonly VolumeFacts[] {
    return [...this.#imports.values()].map(({ facts }) => ({ ...facts, isArriving: true }));
  }

  /**
   * Waits for the volume's import, if any. A task that came to this node for the volume must not
   * start without its files.
   */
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
      throw new ClusterError('conflict', 'an export, import or backup of the volume is under way: try again after it', {
        details: { code: 'in_use_by_task' },
      });
  }

  /** Runs `work` with the volumes locked against other exports, backups and imports. */
  async #runLocked(names: readonly string[], work: () => Promise<void>): Promise<void> {
    for (const name of names) {
      checkVolumeName(name);
      this.refuseBusy(name);
    }
    for (const name of names) this.#busy.add(name);
    await work().finally(() => {
      for (const name of names) this.#busy.delete(name);
    });
  }

  async #checkSource(name: string): Promise<void> {
    const { directory, records } = this.#options;
    const [record, mark] = [await records.read(name), await records.mark(name)];
    if (!isLocal(record ?? {}) || !(await records.hasFiles(name)))
      throw new ClusterError('not_found', 'it has no such local volume');
    if (mark?.state !== 'old' && mark?.replaces === undefined) checkUnmarked(name, mark);
    await refuseInnerMounts(join(directory, name));
  }

  async #checkTarget({ name, replaces }: VolumeImport): Promise<void> {
    const { directory, swaps, refuseUsed } = this.#options;
    await this.#checkFolder(name);
    await refuseUsed(name);
    await swaps.repair(name);
    if (replaces !== true && (await this.#isFilled(name)))
      throw new ClusterError(
        'conflict',
        'the volume is not empty: use another name, or add --replace, which keeps its files as an old copy',
      );
    await checkRoom(await findDisk(directory, name), 0);
  }

  /** Throws for what would prevent any import into the volume, even once its tasks have stopped. */
  async #checkFolder(name: string): Promise<void> {
    const { directory, records } = this.#options;
    checkUnmarked(name, await records.mark(name));
    if (!isLocal((await records.read(name)) ?? {}))
      throw refused('its volume of this name is not a local volume: remove it with "tscluster volume rm --node"');
    await makeFolder(directory);
    const folder = join(await realpath(directory), name);
    const inner = listMountsIn(folder, await mountTable()).find((path) => path !== folder);
    if (inner !== undefined)
      throw refused(`${inner} is mounted: unmount it first. A disk for the whole volume belongs at ${folder}`);
  }

  async #isFilled(name: string): Promise<boolean> {
    const { directory, records } = this.#options;
    return (await records.hasFiles(name)) && hasEntries(join(directory, name, '_data'));
  }

  async #fill(request: VolumeImport, { name, labels, createdAt, usedBy }: VolumeFacts): Promise<void> {
    const { directory, records, swaps, drafts, clock } = this.#options;
    await drafts.during([name], findDisk, async (draftOf) => {
      const [draft, files] = [draftOf(name), join(draftOf(name), '_data')];
      await makeFolder(files);
      await unpack(draft, request, clock);
      await checkRoom(draft, 0);
      await makeFolder(join(directory, name));
      if (request.replaces === true && (await this.#isFilled(name))) {
        const oldCopy = nameOldCopy(name, clock.now());
        await swaps.swap(name, files, oldCopy);
        request.onReplaced?.(oldCopy);
      } else await rename(files, join(directory, name, '_data'));
      await records.writeUse(name, { usedBy, usedAt: clock.now() });
      // The volume gets a new time of creation, so that retention keeps the last backup of the
      // files that these replace.
      await records.write({ name, labels, ...(await records.read(name)), createdAt });
      await syncFolder(directory);
    });
  }
}

/** Awaits the work, and returns false if it fails with `failed_precondition`. */
async function succeeds(work: Promise<unknown>): Promise<boolean> {
  try {
    await work;
    return true;
  } catch (error) {
    if (isKind(error, 'failed_precondition')) return false;
    throw error;
  }
}

function makePauseError(limitMs: number): ClusterError {
  return refused(
    `the pause has reached its limit of ${formatDuration(limitMs * 1e6)}: raise it with "tscluster update --backup-pause", or save a dump instead and give the volume x-backup: false`,
  );
}
