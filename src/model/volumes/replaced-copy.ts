/** The old copy in which a restore or import keeps the files that it has replaced. */

/** How long a plain `volume prune` spares the old copy. */
export const replacedKeepDays = 7;

/**
 * Names the old copy of a replaced volume, such as `data.old-20260102T030405.678Z`. Nodes of every
 * release report the time only in this name.
 */
export function nameOldCopy(volume: string, now: number): string {
  return `${volume.slice(0, 200)}.old-${new Date(now).toISOString().replace(/[-:]/g, '')}`;
}

/** Reads the time from a name that `nameOldCopy` made. Any other gives undefined. */
export function readReplacedAt(name: string): number | undefined {
  const form = /^.+\.old-(\d{4})(\d\d)(\d\dT\d\d)(\d\d)(\d\d\.\d{3}Z)$/;
  const at = form.test(name) ? Date.parse(name.replace(form, '$1-$2-$3:$4:$5')) : Number.NaN;
  return Number.isNaN(at) ? undefined : at;
}
