/** Where a route's `redirect` leads: `HOST`, `HOST/PATH`, or a whole URL. Pure. */
import { invalid } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';

const urlCharsMax = 1_000;

export interface RedirectTarget {
  readonly host: string;
  /** Replaces the route's path, and has no last slash. Absent: the request keeps its whole path. */
  readonly path?: string;
  /** Set if every request goes to this URL. */
  readonly url?: string;
}

/** Takes apart a `redirect` that has been read. */
export function splitRedirect(redirect: string): RedirectTarget {
  if (redirect.includes('://')) return { host: new URL(redirect).hostname, url: redirect };
  const at = redirect.indexOf('/');
  return at < 0 ? { host: redirect } : { host: redirect.slice(0, at), path: redirect.slice(at).replace(/\/$/, '') };
}

export function hasRedirectPath({ redirect }: { readonly redirect?: string }): boolean {
  return redirect?.includes('/') === true;
}

/**
 * Checks a URL, and returns it as written. It may have no character that means something in a
 * label, or to HAProxy's socket or rows. Errors: `invalid`.
 */
export function readRedirectUrl(text: string): string {
  const url = /^https?:\/\/[^/]/.test(text) ? URL.parse(text) : null;
  if (url === null) throw invalid(`${quote(text)} is not a URL: begin with https:// or http://, and a host`);
  if (url.username + url.password !== '')
    throw invalid('the URL has a user or password, which every visitor would get');
  if (text.length > urlCharsMax) throw invalid(`a URL has at most ${urlCharsMax} characters`);
  const odd = /[^\w.~:/?#@!$&'()*+=%[\]-]/u.exec(text)?.[0];
  if (odd === undefined) return text;
  throw invalid(`write ${quote(odd)} in the URL as ${encodeURIComponent(odd.toWellFormed())}`);
}

/**
 * Returns the one spelling of a route's redirect. A path alone stays on the route's host, and `/`
 * replaces nothing on a route without a path.
 */
export function completeRedirect(redirect: string, route: { readonly host: string; readonly path: string }): string {
  const whole = redirect.startsWith('/') ? route.host + redirect : redirect;
  const { host, path } = splitRedirect(whole);
  return path === '' && route.path === '' ? host : whole;
}
