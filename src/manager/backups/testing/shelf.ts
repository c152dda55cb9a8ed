/** For tests: the snapshots that one cluster's runs leave in a repository. */

import { type PartNote, RunWriter, type VolumeNote } from '../catalogue.ts';
import type { Snapshot } from '../repository.ts';

interface Content {
  readonly volumes?: readonly Partial<VolumeNote>[];
  /**
   * Volumes that were uploaded, but that the manifest does not name, because their group has
   * failed.
   */
  readonly unnamed?: readonly Partial<VolumeNote>[];
  readonly hasImages?: boolean;
  readonly failed?: number;
  /** Whether the run lacks its manifest. */
  readonly isCut?: boolean;
  /** Whether the manifest has the format of releases up to 0.6.0. */
  readonly isOld?: boolean;
}

const data: VolumeNote = { volume: 'data', lineage: 'c', generation: 1, slots: ['db.1'], createdAt: 1, hostname: 'n1' };

export class Shelf {
  snapshots: readonly Snapshot[] = [];
  readonly #clusterId: string;

  constructor(clusterId = 'c') {
    this.#clusterId = clusterId;
  }

  run(id: string, at: number, content: Content = {}): this {
    const { volumes = [{}], unnamed = [], hasImages, failed = 0, isCut, isOld } = content;
    const writer = new RunWriter(this.#clusterId, { id, at }, this.snapshots);
    const headers = volumes.map((note, part) => writer.volume(part, { ...data, ...note }));
    if (hasImages) headers.push(writer.images(headers.length));
    const parts = headers.map((_, part): PartNote => ({ part, bytes: 100, pausedMs: 5 }));
    for (const note of unnamed) headers.push(writer.volume(headers.length, { ...data, ...note }));
    const { tags, ...manifest } = writer.manifest(parts, failed, hasImages ? volumes.length : undefined);
    if (!isCut) headers.push({ ...manifest, tags: tags.filter((tag) => !(isOld && tag.startsWith('images='))) });
    this.snapshots = [...this.snapshots, ...headers.map((header) => ({ ...header, id: `${id}${header.path}` }))];
    return this;
  }
}
