/** Numbers, times and links as the page writes them. */

export function bytesText(bytes: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${Number((bytes / 1024 ** power).toFixed(power === 0 ? 0 : 1))} ${units[power]}`;
}

/** 100% is one busy core, as in `docker stats`. */
export function cpuText(cores: number): string {
  return `${Number((cores * 100).toFixed(1))}%`;
}

export function coresText(cores: number): string {
  return `${Number(cores.toFixed(2))} ${cores === 1 ? 'core' : 'cores'}`;
}

export function agoText(spanMs: number): string {
  const minutes = Math.floor(spanMs / 60_000);
  if (minutes < 1) return 'just now';
  if (minutes < 60) return `${minutes} min ago`;
  return minutes < 48 * 60 ? `${Math.floor(minutes / 60)} h ago` : `${Math.floor(minutes / (24 * 60))} days ago`;
}

/** `14:05:09`, in the user's time zone. */
export function timeText(at: number): string {
  return new Date(at).toTimeString().slice(0, 8);
}

export function linkTo(kind: 'service' | 'task' | 'node' | 'stack', id: string): string {
  return `#/${kind}s/${encodeURIComponent(id)}`;
}
