/** What a node remembers about its volumes: a folder for each, with a few small files. */

import { rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { syncFolder, writeAtomically } from '../../lib/atomic-file.ts';
import { defined } from '../../lib/defined.ts';
import { ClusterError } from '../../lib/errors.ts';
import { sameSpec } from '../../model/equal.ts';
import type { Labels } from '../../model/spec.ts';
import {
  describeFileSystem,
  describePlugin,
  isVolumeName,
  redactOptions,
  type VolumeFileSystem,
  type VolumePlugin,
} from '../../model/values/volume-options.ts';
import type { GenerationStamp } from '../../model/volumes/claim.ts';
import {
  addUse,
  anonymousLabel,
  type CopyMark,
  type VolumeFacts,
  type VolumeUses,
} from '../../model/volumes/volume.ts';
import { namesIn, readJson } from '../system/files.ts';

/** A volume has at most one of `fileSystem` and `plugin`. With neither, it is local. */
export interface VolumeKind {
  readonly fileSystem?: VolumeFileSystem | undefined;
  readonly plugin?: VolumePlugin | undefined;
}

export interface VolumeRecord extends VolumeKind {
  readonly name: string;
  readonly labels: Labels;
  /** Set for an anonymous volume. */
  readonly taskId?: string;
  /** Absent: unknown. */
  readonly createdAt?: number;
}

export class VolumeRecords {
  readonly #directory: string;

  constructor(directory: string) {
    this.#directory = directory;
  }

  async names(): Promise<readonly string[]> {
    return (await namesIn(this.#directory)).toSorted();
  }

  read(name: string): Promise<VolumeRecord | undefined> {
    return readJson(join(this.#directory, name, 'volume.json'));
  }

  write(record: VolumeRecord): Promise<void> {
    return writeAtomically(join(this.#directory, record.name, 'volume.json'), JSON.stringify(record));
  }

  async writeUse(name: string, use: Omit<VolumeUses, 'earlier'>): Promise<void> {
    const path = join(this.#directory, name, 'used.json');
    await writeAtomically(path, JSON.stringify(addUse(use, await readJson(path))));
  }

  writeUses(name: string, { usedBy, usedAt, target, earlier }: VolumeUses): Promise<void> {
    return writeAtomically(
      join(this.#directory, name, 'used.json'),
      JSON.stringify({ usedBy, usedAt, target, earlier }),
    );
  }

  async hasFiles(name: string): Promise<boolean> {
    return (await namesIn(join(this.#directory, name))).includes('_data');
  }

  /**
   * Reads the volume's stamp. A damaged one gives undefined, or the managers would refuse the whole
   * report.
   */
  async stamp(name: string): Promise<GenerationStamp | undefined> {
    const { lineage, generation, supersededBy } =
      (await readJson<Partial<GenerationStamp>>(join(this.#directory, name, 'generation.json'))) ?? {};
    if (typeof lineage !== 'string' || lineage.length > 100 || !isGeneration(generation)) return undefined;
    return { lineage, generation, ...(isGeneration(supersededBy) && { supersededBy }) };
  }

  writeStamp(name: string, stamp: GenerationStamp): Promise<void> {
    return writeAtomically(join(this.#directory, name, 'generation.json'), JSON.stringify(stamp));
  }

  mark(name: string): Promise<CopyMark | undefined> {
    return readJson(join(this.#directory, name, 'mark.json'));
  }

  async writeMark(name: string, mark: CopyMark | undefined): Promise<void> {
    const path = join(this.#directory, name, 'mark.json');
    if (mark !== undefined) return writeAtomically(path, JSON.stringify(mark));
    await rm(path, { force: true });
    await syncFolder(join(this.#directory, name));
  }

  /**
   * Lists the volumes, without sizes. Anonymous ones come last, so that a full list loses them
   * first.
   */
  async facts(only?: readonly string[]): Promise<readonly VolumeFacts[]> {
    const found: VolumeFacts[] = [];
    for (const name of only ?? (await this.names())) {
      // The mark is read before and after the record, because a mark is written before its record
      // and removed after it, which may happen while this reads.
      const earlyMark = await this.mark(name);
      const hasFiles = await this.hasFiles(name);
      // Files without a record were put there by hand. A record without its files is no volume.
      const record: VolumeRecord | undefined =
        (await this.read(name)) ?? (hasFiles && isVolumeName(name) ? { name, labels: {} } : undefined);
      if (record === undefined || (isLocal(record) && !hasFiles && earlyMark === undefined)) continue;
      const { fileSystem, plugin, taskId } = record;
      const labels = taskId === undefined ? record.labels : { ...record.labels, [anonymousLabel]: '' };
      const { type, device, options: o } = fileSystem ?? {};
      const options = redactOptions(plugin?.options ?? defined({ type, device, o: o || undefined }));
      const createdAt = record.createdAt ?? Math.floor((await stat(join(this.#directory, name))).birthtimeMs);
      const last = await readJson<VolumeUses>(join(this.#directory, name, 'used.json'));
      const more = defined({
        driver: plugin?.driver,
        taskId,
        stamp: await this.stamp(name),
        mark: (await this.mark(name)) ?? earlyMark,
      });
      found.push({ name, labels, options, usedBy: '', usedAt: createdAt, createdAt, ...more, ...last });
    }
    return found.sort((one, other) => Number('taskId' in one) - Number('taskId' in other));
  }
}

function isGeneration(value: unknown): value is number {
  return typeof value === 'number' && Number.isInteger(value) && value > 0 && value < 1e14;
}

export const isLocal = ({ fileSystem, plugin }: VolumeKind) => fileSystem === undefined && plugin === undefined;

/**
 * Refuses other options for a plugin's volume. A plugin keeps the options that it got first, and
 * would ignore others silently.
 */
export function checkSamePlugin({ name, plugin }: VolumeRecord, wanted: VolumeKind): void {
  if (plugin === undefined || isLocal(wanted)) return;
  const { driver, options = {} } = wanted.plugin ?? {};
  if (driver === plugin.driver && (Object.keys(options).length === 0 || sameSpec(options, plugin.options))) return;
  throw makeMismatchError(name, `exists with ${describePlugin(plugin)}`, wanted);
}

/**
 * Refuses a volume that is not local. This node would otherwise keep the old file system, while
 * other nodes make an empty folder.
 */
export function checkLocal(record: VolumeRecord): void {
  if (isLocal(record)) return;
  throw new ClusterError(
    'failed_precondition',
    `volume "${record.name}" exists with ${describeKind(record)} on this node, and is now defined without options: use another name, or remove it with "tscluster volume rm --node"`,
  );
}

function describeKind({ fileSystem, plugin }: VolumeKind): string | undefined {
  return plugin ? describePlugin(plugin) : fileSystem && describeFileSystem(fileSystem);
}

export function makeMismatchError(name: string, present: string, wanted: VolumeKind): ClusterError {
  return new ClusterError(
    'failed_precondition',
    `volume "${name}" ${present} on this node, and the service asks for another file system (${describeKind(wanted)}): use another name, or remove the volume, which deletes these files`,
  );
}
