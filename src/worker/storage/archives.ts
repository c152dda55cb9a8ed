/** Exports, backups and imports of this node's plain volumes. */

import { mkdtemp, realpath, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { abortable } from '../../lib/abortable.ts';
import { makeFolder, syncFolder } from '../../lib/atomic-file.ts';
import { type Clock, sleep } from '../../lib/clock.ts';
import { ClusterError, isKind } from '../../lib/errors.ts';
import type { SerialQueues } from '../../lib/serial-queue.ts';
import { unlessStalled } from '../../lib/stall.ts';
import { formatDuration } from '../../model/values/duration.ts';
import { checkVolumeName } from '../../model/values/volume-options.ts';
import { checkUnmarked, importUser, type VolumeFacts } from '../../model/volume.ts';
import type { VolumeArchives, VolumeExport, VolumeImport, VolumesSave } from '../executor/port.ts';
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
  readonly pauseUsers: (names: readonly string[], failure: AbortController, work: () => Promise<void>) => Promise<void>;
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
      return this.#alone([request.name], () => this.#export({ ...request, onProgress, signal }, failure));
    });
  }

  async #export(request: Packing, failure: AbortController): Promise<void> {
    const { directory, isUsed, pauseUsers, clock } = this.#options;
    const { name, isLive, write, onProgress, signal } = request;
    const sendFrom = async (root: string) => {
      const end = await pack(join(root, name), request, clock);
      if (root === directory) await this.#checkSource(name); // an anonymous volume goes with its task
      signal.throwIfAborted();
      await write(end);
    };
    // The tasks do not wait for a program that hangs on its disk.
    const whilePaused = (work: () => Promise<void>) =>
      this.#inQueues([name], () => pauseUsers([name], failure, () => abortable(work(), signal)));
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

  save(request: VolumesSave): Promise<void> {
    const { directory, clock } = this.#options;
    const { names, isLive, write } = request;
    return unlessStalled(clock, 'the backup', (onStep, stalled) => {
      const signal = AbortSignal.any([request.signal, stalled]);
      const onProgress = () => (onStep(), request.onProgress());
      const sendFrom = async (root: string, pausedMs: number) => {
        request.onCopied(pausedMs);
        for (const name of names) {
          const end = await pack(join(root, name), { name, isLive, write, onProgress, signal }, clock);
          await write(end);
          await write(new Uint8Array());
        }
      };
      return this.#alone(names, async () => {
        for (const name of names) await this.#checkSource(name);
        if (isLive) return sendFrom(directory, 0);
        // Also without a task, since one that starts must not wait for the upload.
        await this.#inDraft(async (into) => sendFrom(into, await this.#copy({ ...request, onProgress, signal }, into)));
      });
    });
  }

  /** Returns how long tasks were paused. */
  async #copy(request: VolumesSave, into: string): Promise<number> {
    const { directory, isUsed, pauseUsers, clock } = this.#options;
    const { names, pauseLimitMs, onProgress } = request;
    const failure = new AbortController();
    const signal = AbortSignal.any([request.signal, failure.signal]);
    let pausedMs = 0;
    const pause = async (work: () => Promise<void>) => {
      const hasTasks = (await Promise.all(names.map(isUsed))).includes(true);
      const began = clock.monotonic();
      const cancel = clock.timer(pauseLimitMs, () => hasTasks && failure.abort(pauseTooLong(pauseLimitMs)));
      await pauseUsers(names, failure, () => abortable(work(), signal)).finally(cancel);
      if (hasTasks) pausedMs = Math.round(clock.monotonic() - began);
    };
    const whilePaused = (work: () => Promise<void>) => this.#inQueues(names, () => pause(work));
    await takeSnapshot({ directory, names, into, whilePaused, acceptsHoles: true, onProgress, signal, clock });
    for (const name of names) await this.#checkSource(name);
    return pausedMs;
  }

  /** No task begins to use one of the volumes during `work`. */
  #inQueues([name, ...others]: readonly string[], work: () => Promise<void>): Promise<void> {
    return name === undefined ? work() : this.#options.queues.run(name, () => this.#inQueues(others, work));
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
    return this.#alone([name], () => queues.run(name, work));
  }

  /** Listed from the start, or a service that is deployed meanwhile would begin empty elsewhere. */
  arriving(): readonly VolumeFacts[] {
    return [...this.#imports.values()].map(({ facts }) => ({ ...facts, isArriving: true }));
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
      throw new ClusterError('conflict', 'an export, import or backup of the volume is under way: try again after it');
  }

  async #alone(names: readonly string[], work: () => Promise<void>): Promise<void> {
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

function pauseTooLong(limitMs: number): ClusterError {
  return refused(
    `the pause has reached its limit of ${formatDuration(limitMs * 1e6)}: raise it with "tscluster update --backup-pause", or save a dump instead and give the volume x-backup: false`,
  );
}

function refused(message: string): ClusterError {
  return new ClusterError('failed_precondition', message);
}
