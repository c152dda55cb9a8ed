/** One daemon's backups and imports of volumes, by the rules of `worker/storage/archives.ts`. */

import { buffer } from 'node:stream/consumers';
import { sleep } from '../../src/lib/clock.ts';
import { ClusterError, messageOf } from '../../src/lib/errors.ts';
import { between } from '../../src/lib/random.ts';
import { blockBytes, padding, tarHeader } from '../../src/lib/tar.ts';
import type { ImportTarget } from '../../src/model/messages/node-request.ts';
import { checkUnmarked, importUser, type VolumeFacts } from '../../src/model/volumes/volume.ts';
import type { VolumeArchives, VolumeExport, VolumeImport, VolumesSave } from '../../src/worker/executor/port.ts';
import type { HostVolumes } from './data.ts';
import type { ProcessClock } from './process-clock.ts';
import type { World } from './world.ts';

/** The one file of a tar archive, as JSON. All but `text` is there for the checks. */
export interface Archive {
  readonly volume: string;
  readonly text: string;
  /** By the world's clock. */
  readonly copiedAt: number;
  /** An empty start or an import makes a new folder. */
  readonly folder: number;
  readonly wasLatest: boolean;
  /** No container could write while the files were read. */
  readonly wasPaused: boolean;
}

const pauseMs = 100;

function pack(archive: Archive): Buffer {
  const json = Buffer.from(JSON.stringify(archive));
  const plain = { type: 'file', mode: 0o600, uid: 0, gid: 0, modifiedAt: 0, target: '', major: 0, minor: 0 } as const;
  const header = tarHeader({ ...plain, name: 'files', size: json.length });
  return Buffer.concat([header, json, padding(json.length), Buffer.alloc(2 * blockBytes)]);
}

/** Undefined: the archive is cut off. */
export function unpack(bytes: Buffer): Archive | undefined {
  const end = bytes.indexOf(0, blockBytes);
  return end < 0 || bytes.length - end < 2 * blockBytes
    ? undefined
    : JSON.parse(bytes.toString('utf8', blockBytes, end));
}

export class HostArchives implements VolumeArchives {
  readonly #world: World;
  readonly #host: HostVolumes;
  readonly #process: ProcessClock;
  readonly #busy = new Set<string>();
  readonly #imports = new Map<string, { readonly facts: VolumeFacts; readonly done: Promise<void> }>();
  #changed = () => {};

  constructor(world: World, host: HostVolumes, process: ProcessClock) {
    this.#world = world;
    this.#host = host;
    this.#process = process;
  }

  onChange(handle: () => void): void {
    this.#changed = handle;
  }

  withArriving(present: readonly VolumeFacts[]): readonly VolumeFacts[] {
    const arriving = [...this.#imports.values()].map(({ facts }) => ({ ...facts, isArriving: true as const }));
    return [...present.filter(({ name }) => !this.#imports.has(name)), ...arriving];
  }

  /** A task that came for an import must not start without it. */
  whenImported<T>(names: readonly string[], work: () => Promise<T>): Promise<T> {
    const imports = names.flatMap((name) => this.#imports.get(name)?.done ?? []);
    if (imports.length === 0) return work();
    return Promise.all(imports).then(work, async () => {
      await sleep(this.#process, 2_000);
      throw new ClusterError('failed_precondition', 'the import has failed');
    });
  }

  export({ name, isLive, signal, write }: VolumeExport): Promise<void> {
    return this.#alone([name], async () => {
      await this.#pass(signal);
      const copy = () => this.#archiveOf(name);
      await write(pack(await (isLive ? copy() : this.#whilePaused([name], copy))));
    });
  }

  save({ names, isLive, signal, write, onCopied }: VolumesSave): Promise<void> {
    return this.#alone(names, async () => {
      await this.#pass(signal);
      if (this.#host.fault === 'full') throw new ClusterError('failed_precondition', 'its disk is too full');
      const copy = () => Promise.all(names.map((name) => this.#archiveOf(name)));
      const archives = await (isLive ? copy() : this.#whilePaused(names, copy));
      onCopied(isLive ? 0 : pauseMs);
      for (const bytes of archives.map(pack)) {
        await write(bytes.subarray(0, 20));
        await this.#pass(signal);
        await write(bytes.subarray(20));
        await write(new Uint8Array());
      }
    });
  }

  async #whilePaused<T>(names: readonly string[], work: () => Promise<T>): Promise<T> {
    const { paused } = this.#host;
    for (const name of names) paused.add(name);
    await sleep(this.#process, pauseMs);
    return work().finally(() => {
      for (const name of names) paused.delete(name);
    });
  }

  async #archiveOf(volume: string): Promise<Archive> {
    const { disk } = this.#host;
    const facts = await disk.moves.facts(volume, false);
    if (facts === undefined) throw new ClusterError('not_found', 'it has no such local volume');
    if (facts.mark?.state !== 'old' && facts.mark?.replaces === undefined) checkUnmarked(volume, facts.mark);
    const text = disk.contents.get(volume) ?? '';
    // A move may have overtaken the request.
    const { tokens, files } = this.#world;
    const wasLatest = facts.mark !== undefined || (tokens.hasVolume(volume) ? tokens : files).isLatest(volume, text);
    const wasPaused = this.#host.paused.has(volume);
    return { volume, text, copiedAt: this.#world.clock.now(), folder: facts.createdAt, wasLatest, wasPaused };
  }

  async checkImport(name: string): Promise<ImportTarget> {
    const { disk, fault } = this.#host;
    const facts = await this.#process.outside(() => disk.moves.facts(name, false));
    try {
      checkUnmarked(name, facts?.mark);
    } catch (error) {
      return { refusal: messageOf(error) };
    }
    return { room: { path: '/volumes', freeBytes: fault === 'full' ? 0 : 1e12, reserveBytes: 1e9 } };
  }

  import({ name, labels, input, replaces, signal }: VolumeImport): Promise<void> {
    const fill = async () => {
      const archive = unpack(await buffer(input));
      await this.#pass(signal);
      if (archive === undefined) throw new ClusterError('invalid', 'the archive is cut off');
      const { text } = archive;
      const { disk } = this.#host;
      const hasReplaced = (disk.contents.get(name) ?? text) !== text;
      disk.import(name, text, replaces);
      this.#world.restores.arrived(name, text, this.#process.host, hasReplaced);
    };
    return this.#alone([name], async () => {
      const now = this.#process.now();
      const facts = { name, labels, options: {}, createdAt: now, usedBy: importUser, usedAt: now };
      const done = fill();
      this.#imports.set(name, { facts, done });
      this.#changed();
      await done.finally(() => (this.#imports.delete(name), this.#changed()));
    });
  }

  refuseBusy(name: string): void {
    if (this.#busy.has(name))
      throw new ClusterError('conflict', 'an export, import or backup of the volume is under way: try again after it', {
        details: { code: 'in_use_by_task' },
      });
  }

  async #alone(names: readonly string[], work: () => Promise<void>): Promise<void> {
    for (const name of names) this.refuseBusy(name);
    for (const name of names) this.#busy.add(name);
    await work().finally(async () => {
      await this.#pass(); // it removes its draft
      for (const name of names) this.#busy.delete(name);
    });
  }

  #pass(signal?: AbortSignal): Promise<void> {
    const { passMs } = this.#host;
    return sleep(this.#process, between(this.#world.random, passMs / 2, passMs), signal);
  }
}
