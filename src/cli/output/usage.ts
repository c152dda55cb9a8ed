/** Usage as `docker stats` writes it. */

/** Two busy processors are a share of 2. */
export function percent(share: number): string {
  return `${(share * 100).toFixed(2)}%`;
}

/** For what only some tasks have: a CPU limit, and throttling. */
export function optionalPercent(share: number | undefined): string {
  return share === undefined ? '--' : percent(share);
}

/** `12.34MiB`. */
export function binarySize(bytes: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${Number((bytes / 1024 ** power).toPrecision(4))}${units[power]}`;
}
