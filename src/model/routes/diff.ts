/** What differs between two lists of routes, in the words of a stack file. Pure. */

import { isKind } from '../../lib/errors.ts';
import { hiddenValue } from '../values/hidden.ts';
import { formatRate, parseRoute, type Route, routeAddress } from './route.ts';

const none = '(none)';

/**
 * Describes the differences between two labels of routes. Unchanged routes are left out, and so are
 * the unchanged keys of a changed route.
 */
export function describeRouteChanges(before = '', after = '', showValues = false): string {
  const formatEntries = (old: string, fresh: string) =>
    showValues ? formatChange(old, fresh) : formatChange(hideHeaders(old), hideHeaders(fresh));
  const [olds, news] = [listEntries(before), listEntries(after)];
  const removed = new Set([...olds].filter((entry) => !news.has(entry)));
  const added = new Set([...news].filter((entry) => !olds.has(entry)));
  const successors = readRoutes(added);
  const parts: string[] = [];
  for (const [address, old] of readRoutes(removed)) {
    const fresh = successors.get(address);
    if (fresh === undefined) continue;
    const changes = compareKeys(old.route, fresh.route, showValues);
    if (changes.length === 0) continue;
    parts.push(`${address} ${changes.join(', ')}`);
    removed.delete(old.entry);
    added.delete(fresh.entry);
  }
  if (removed.size + added.size > 0) parts.push(formatEntries([...removed].join(' '), [...added].join(' ')));
  return parts.join('; ') || formatEntries(before, after);
}

/** Hides the values of the headers in a label of routes. */
export function hideHeaders(label: string): string {
  return label.replace(/(?<=^|[\s,])(header=[^\s,:]*:)[^\s,]+/g, `$1${hiddenValue}`);
}

function listEntries(label: string): ReadonlySet<string> {
  return new Set(label.match(/\S+/g));
}

function formatChange(old: string | undefined, fresh: string | undefined): string {
  return `${old || none} -> ${fresh || none}`;
}

/** Reads routes into a map by address. A route with the keys of a later release is skipped. */
function readRoutes(entries: Iterable<string>): ReadonlyMap<string, { entry: string; route: Route }> {
  const routes = new Map<string, { entry: string; route: Route }>();
  for (const entry of entries) {
    try {
      const route = parseRoute(entry);
      routes.set(routeAddress(route), { entry, route });
    } catch (error) {
      if (!isKind(error, 'invalid')) throw error;
    }
  }
  return routes;
}

function compareKeys(before: Route, after: Route, showValues: boolean): readonly string[] {
  const show = (key: string, value: string | undefined) =>
    value && !showValues && key.startsWith('headers.') ? hiddenValue : value;
  const [olds, news] = [listKeys(before), listKeys(after)];
  return [...new Set([...olds.keys(), ...news.keys()])]
    .filter((key) => olds.get(key) !== news.get(key))
    .map((key) => `${key}: ${formatChange(show(key, olds.get(key)), show(key, news.get(key)))}`);
}

function listKeys({ headers = {}, stripAuth, errorPage, rate, tls, ...rest }: Route): ReadonlyMap<string, string> {
  const keys = Object.entries({
    ...rest,
    strip_auth: stripAuth,
    error_page: errorPage,
    rate: formatRate(rate),
    tls: tls !== 'own' && tls,
  });
  return new Map<string, string>([
    ...keys.filter(([, value]) => value).map(([key, value]) => [key, String(value)] as const),
    ...Object.entries(headers).map(([name, value]) => [`headers.${name}`, `"${value}"`] as const),
  ]);
}
