/**
 * The volumes that a plain `volume prune` leaves: each may have the only copy of some files. Pure.
 */

import type { ClusterView } from '../../model/view.ts';
import { readReplacedAt, replacedKeepDays } from '../../model/volumes/replaced-copy.ts';
import type { VolumeOnNode } from '../../model/volumes/volume.ts';
import { findOwner } from './convert.ts';

const keepMs = replacedKeepDays * 24 * 3_600_000;

/** Returns a sentence for each spared copy, by its name. */
export function describeSparedCopies(volumes: readonly VolumeOnNode[], now: number): ReadonlyMap<string, string> {
  const recent = volumes.flatMap(({ name, mark, hostname }) => {
    const at = readReplacedAt(name);
    if (mark?.of === undefined || at === undefined || now >= at + keepMs) return [];
    const until = new Date(at + keepMs).toISOString().replace(/\.\d+/, '');
    const text = `kept ${name} on ${hostname} until ${until}: it has the files that a restore or import replaced in volume "${mark.of}". To delete it now: tscluster volume rm ${name}`;
    return { name, text };
  });
  return new Map(recent.map(({ name, text }) => [name, text]));
}

/**
 * Returns a sentence for each anonymous volume whose task is in its service's history, by its name.
 */
export function describeSparedAnonymous(
  view: ClusterView,
  volumes: readonly VolumeOnNode[],
): ReadonlyMap<string, string> {
  const owned = volumes.flatMap((volume) => {
    const { name, hostname } = volume;
    const owner = findOwner(view, volume);
    if (owner === undefined) return [];
    const files = `the files of an earlier task of ${owner.Task}${owner.Target && ` in ${owner.Target}`}`;
    const text = `kept ${name} on ${hostname} while "service ps" lists its task: it has ${files}. To delete it now: tscluster volume rm ${name}`;
    return { name, text };
  });
  return new Map(owned.map(({ name, text }) => [name, text]));
}
