/** Times and links as the page writes them. */

export function agoText(spanMs: number): string {
  const minutes = Math.floor(spanMs / 60_000);
  if (minutes < 1) return 'just now';
  if (minutes < 60) return `${minutes} min ago`;
  return minutes < 48 * 60 ? `${Math.floor(minutes / 60)} h ago` : `${Math.floor(minutes / (24 * 60))} days ago`;
}

/** Formats a time as `14:05:09`, in the user's time zone. */
export function timeText(at: number): string {
  return new Date(at).toTimeString().slice(0, 8);
}

/** Writes `2026-01-02 14:05:09`, in the user's time zone. */
export function formatMoment(at: number): string {
  const local = new Date(at - new Date(at).getTimezoneOffset() * 60_000);
  return local.toISOString().slice(0, 19).replace('T', ' ');
}

export function linkTo(kind: 'service' | 'task' | 'node' | 'stack', id: string): string {
  return `#/${kind}s/${encodeURIComponent(id)}`;
}

/** Decodes a part of the page's address, which may have been typed by hand. */
export function decoded(part: string): string {
  return new URLSearchParams(`part=${part}`).get('part') ?? '';
}
