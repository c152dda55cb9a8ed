/**
 * The format of runs in a repository: `design/backups.md`. All that describes a run is in the tags
 * of its snapshots, so one listing reads the whole catalogue. Pure.
 */

import { defined } from '../../lib/defined.ts';
import { ClusterError } from '../../lib/errors.ts';
import { plural, quote } from '../../lib/text.ts';
import type { RunMark, SavedClaim } from '../../model/backups/backup.ts';
import type { Labels } from '../../model/spec.ts';
import type { KeptOwner } from '../../model/volumes/kept.ts';
import type { Snapshot } from './repository.ts';

/**
 * The tag of every snapshot in this format. Snapshots without the tag belong to another program or
 * a later format, and are left alone.
 */
const formatTag = 'tscluster=1';
const hostPrefix = 'tscluster-';
const statePath = '/cluster.tar';
const imagesPath = '/images.tar';
/** The value of the tag `images` in a run that has saved none. */
const noImages = 'none';
/**
 * The most characters that the labels of one volume may take up in tags. Tags travel on restic's
 * command line, and every listing contains all of them.
 */
const labelCharsMax = 4_096;

/** What a manifest says of one snapshot of its run. */
export interface PartNote {
  readonly part: number;
  readonly bytes: number;
  readonly pausedMs: number;
  /** How many files changed or vanished while a live backup read them. Absent: none are known. */
  readonly changedFiles?: number;
}

export interface Part extends PartNote {
  readonly snapshot: Snapshot;
}

export interface VolumeNote extends SavedClaim {
  /**
   * When the volume's folder was made. A move keeps this time, and an empty start or an import does
   * not.
   */
  readonly createdAt: number;
  readonly hostname: string;
  /** Absent: the volume has no labels, or the backup has not saved them. */
  readonly labels?: Labels;
  /** Whose anonymous volume it is, since nothing else names it once its stack is gone. */
  readonly kept?: KeptOwner | undefined;
}

export interface SavedVolume extends VolumeNote, Part {
  readonly run: RunMark;
}

export interface Run extends RunMark {
  readonly clusterId: string;
  /**
   * The run's position among its cluster's runs. Times cannot order the runs, because a leader's
   * clock may have been wrong.
   */
  readonly number: number;
  readonly failed: number;
  /**
   * How many of the snapshots that the run's manifest names are gone. Retention removes no snapshot
   * of the newest run.
   */
  readonly removed: number;
  /**
   * Whether the snapshot of the images is among the removed ones. This is only known for a run with
   * `mayLoseImages`.
   */
  readonly hasLostImages: boolean;
  /** Whether the run's manifest has the tag `images`. A run without it keeps its images. */
  readonly mayLoseImages: boolean;
  /** The stacks that were stopped while the run saved the volumes. */
  readonly stoppedStacks: readonly string[];
  /** The manifest. */
  readonly state: Snapshot;
  readonly images: Part | undefined;
  readonly volumes: readonly SavedVolume[];
}

export interface Catalogue {
  /** All snapshots, including those of other clusters and programs. */
  readonly snapshots: readonly Snapshot[];
  /** The runs of this cluster only. */
  readonly runs: readonly Run[];
  /** Why runs may be missing. */
  readonly doubt: string | undefined;
}

type Header = Omit<Snapshot, 'id'>;
type Tags = Readonly<Record<string, string | number | readonly string[]>>;

/** Makes the host, path and tags of each snapshot of one run. */
export class RunWriter {
  readonly #clusterId: string;
  readonly #run: RunMark;
  readonly #number: number;

  /** `present`: the snapshots that the repository has before the run. */
  constructor(clusterId: string, run: RunMark, present: readonly Snapshot[]) {
    this.#clusterId = clusterId;
    this.#run = run;
    this.#number = (parseRuns(filterOwnSnapshots(present, clusterId)).at(-1)?.number ?? 0) + 1;
  }

  volume(part: number, { volume, lineage, generation, slots, createdAt, hostname, labels, kept }: VolumeNote): Header {
    const tags = { part, volume, lineage, generation, slot: slots, created: createdAt, node: hostname };
    return this.#header(`/volume-${volume}.tar`, { ...tags, label: encodeLabels(labels), kept: encodeOwner(kept) });
  }

  images(part: number): Header {
    return this.#header(imagesPath, { part });
  }

  /**
   * Makes the header of the run's manifest. `imagesPart` is the part that has the pushed images, if
   * there is one.
   */
  manifest(
    parts: readonly PartNote[],
    failed: number,
    imagesPart: number | undefined,
    stoppedStacks: readonly string[] = [],
  ): Header {
    const contents = parts.map(({ part, bytes, pausedMs, changedFiles }) =>
      [part, bytes, pausedMs, changedFiles ?? []].flat().join(':'),
    );
    const images = imagesPart ?? noImages;
    const tags = { number: this.#number, at: this.#run.at, failed, images, holds: contents };
    return this.#header(statePath, { ...tags, stopped: stoppedStacks });
  }

  #header(path: string, own: Tags): Header {
    // restic splits a tag at its commas.
    const tags = Object.entries({ run: this.#run.id, ...own }).flatMap(([key, values]) =>
      [values].flat().map((value) => `${key}=${String(value).replaceAll(',', '_')}`),
    );
    return { host: `${hostPrefix}${this.#clusterId}`, path, tags: [formatTag, ...tags] };
  }
}

export function filterOwnSnapshots(snapshots: readonly Snapshot[], clusterId: string): readonly Snapshot[] {
  return snapshots.filter(({ host, tags }) => host === `${hostPrefix}${clusterId}` && tags.includes(formatTag));
}

/** Selects the snapshots of the volume, also those that no manifest names. */
export function filterVolumeSnapshots(snapshots: readonly Snapshot[], volume: string): readonly Snapshot[] {
  return snapshots.filter(({ tags }) => tags.includes(formatTag) && tags.includes(`volume=${volume}`));
}

/** Lists the runs that have a manifest, oldest first, with the snapshots that still exist. */
export function parseRuns(snapshots: readonly Snapshot[]): readonly Run[] {
  const ours = snapshots.filter(({ host, tags }) => host.startsWith(hostPrefix) && tags.includes(formatTag));
  const byRun = Map.groupBy(ours, (snapshot) => `${snapshot.host} ${readTag(snapshot, 'run')}`);
  return [...byRun.values()]
    .flatMap((all) => parseRun(all) ?? [])
    .sort((one, other) => one.number - other.number || one.at - other.at);
}

function parseRun(snapshots: readonly Snapshot[]): Run | undefined {
  const state = snapshots.find(({ path }) => path === statePath);
  if (state === undefined) return undefined;
  const run = { id: readTag(state, 'run'), at: Number(readTag(state, 'at')) || 0 };
  const byPart = new Map(snapshots.map((snapshot) => [readTag(snapshot, 'part'), snapshot]));
  const named = readTagValues(state, 'holds');
  const parts = named.flatMap((note): Part | [] => {
    const [part = 0, bytes = 0, pausedMs = 0, changedFiles] = note.split(':').map(Number);
    const snapshot = byPart.get(String(part));
    return snapshot === undefined ? [] : { part, bytes, pausedMs, snapshot, ...defined({ changedFiles }) };
  });
  const images = parts.find(({ snapshot }) => snapshot.path === imagesPath);
  const volumes = parts
    .filter((part) => part !== images)
    .map((part) => ({ ...part, ...parseVolumeNote(part.snapshot), run }));
  const failed = Number(readTag(state, 'failed')) || 0;
  const removed = named.length - parts.length;
  const number = Number(readTag(state, 'number')) || 0;
  const imagesPart = readTag(state, 'images');
  const mayLoseImages = imagesPart !== '';
  const hasLostImages = mayLoseImages && imagesPart !== noImages && images === undefined;
  const clusterId = state.host.slice(hostPrefix.length);
  const stoppedStacks = readTagValues(state, 'stopped');
  const content = { state, images, volumes };
  return { ...run, clusterId, number, failed, removed, hasLostImages, mayLoseImages, stoppedStacks, ...content };
}

function parseVolumeNote(snapshot: Snapshot): VolumeNote {
  return {
    volume: readTag(snapshot, 'volume'),
    lineage: readTag(snapshot, 'lineage'),
    generation: Number(readTag(snapshot, 'generation')) || 0,
    slots: readTagValues(snapshot, 'slot'),
    createdAt: Number(readTag(snapshot, 'created')) || 0,
    hostname: readTag(snapshot, 'node'),
    ...defined({ labels: decodeLabels(readTagValues(snapshot, 'label')) }),
    ...defined({ kept: decodeOwner(readTagValues(snapshot, 'kept')) }),
  };
}

function encodeOwner(owner: KeptOwner | undefined): readonly string[] {
  return owner === undefined ? [] : encodeLabels({ ...owner, slot: String(owner.slot) });
}

function decodeOwner(tags: readonly string[]): KeptOwner | undefined {
  const { service, repository, slot, target, filledBy, stack } = decodeLabels(tags) ?? {};
  if (!service || !repository || !slot || !target) return undefined;
  return {
    service,
    repository,
    slot: /^\d+$/.test(slot) ? Number(slot) : slot,
    target,
    ...defined({ filledBy, stack }),
  };
}

/** Encodes each label as `KEY=VALUE`, as in the query of a URL, which has no commas. */
function encodeLabels(labels: Labels = {}): readonly string[] {
  let chars = 0;
  return Object.entries(labels)
    .map((label) => new URLSearchParams([label]).toString())
    .sort((one, other) => one.length - other.length)
    .filter(({ length }) => (chars += length) <= labelCharsMax);
}

function decodeLabels(tags: readonly string[]): Labels | undefined {
  return tags.length === 0 ? undefined : Object.fromEntries(new URLSearchParams(tags.join('&')));
}

function readTagValues({ tags }: Snapshot, key: string): readonly string[] {
  const prefix = `${key}=`;
  return tags.filter((tag) => tag.startsWith(prefix)).map((tag) => tag.slice(prefix.length));
}

function readTag(snapshot: Snapshot, key: string): string {
  return readTagValues(snapshot, key)[0] ?? '';
}

/** Says what a manifest's count of failures stands for, since the manifest does not name them. */
export function describeFailed(count: number): string {
  return `could not save ${plural(count, 'volume')}, or the images, or a database in a bind mount`;
}

export function countRemovedVolumes({ removed, hasLostImages }: Run): number {
  return removed - Number(hasLostImages);
}

/** Groups the backups by volume and lineage, each group oldest first. */
export function groupSeries(runs: readonly Run[]): readonly (readonly SavedVolume[])[] {
  const saved = runs.flatMap(({ volumes }) => volumes);
  return [...Map.groupBy(saved, ({ volume, lineage }) => `${volume} ${lineage}`).values()];
}

/** Lists the newest backup of each volume and lineage. */
export function listNewestBackups(runs: readonly Run[]): readonly SavedVolume[] {
  return groupSeries(runs).flatMap((series) => series.at(-1) ?? []);
}

/** Finds the one run whose id begins with `id`. Errors: `not_found`. */
export function lookUpRun(runs: readonly Run[], id: string): Run {
  const [run, second] = runs.filter((one) => one.id.startsWith(id));
  if (run !== undefined && second === undefined) return run;
  const newest = runs.slice(-3).map((one) => one.id);
  const others = newest.length === 0 ? '' : `; the newest are ${newest.reverse().join(', ')}`;
  throw new ClusterError(
    'not_found',
    `${run ? 'several backups begin with' : 'there is no backup'} ${quote(id)}${others}`,
  );
}
