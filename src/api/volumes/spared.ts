/** The old copies that a plain `volume prune` leaves: each may be the only copy of a day. Pure. */

import { readReplacedAt, replacedKeepDays } from '../../model/volumes/replaced-copy.ts';
import type { VolumeOnNode } from '../../model/volumes/volume.ts';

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
