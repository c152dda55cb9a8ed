/** When a route keeps each visitor on one task, and the ids by which all proxies agree. Pure. */
import type { TaskRecord } from '../../../model/networks/network.ts';
import type { SiteRoute } from '../../../model/routes/proxy.ts';
import { digest } from './rules.ts';

/** Chooses what tells the visitors of a route apart. Undefined: its tasks take turns. */
export function chooseHashKey({ sticky }: SiteRoute, tasks: readonly TaskRecord[]): 'address' | 'browser' | undefined {
  if (sticky) return 'address';
  return new Set(tasks.map(({ release }) => release)).size > 1 ? 'browser' : undefined;
}

/**
 * Derives a server's id, which decides its visitors, from a text that every proxy has. Adds the id
 * to `taken`, the ids of the backend, because HAProxy refuses a second server with the same id.
 */
export function takeServerId(seed: string, taken: Set<number>): number {
  let id = 1 + Number.parseInt(digest(seed).slice(0, 7), 16);
  while (taken.has(id)) id += 1;
  taken.add(id);
  return id;
}
