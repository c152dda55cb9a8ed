/** The headers that a route sets in its answers. HAProxy takes values from a map, but no names. */
import { invalid } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';

/**
 * A new name must go last, because a proxy finds a value by the position of its name. A new name
 * also needs a kind (`kinds.ts`).
 */
export const headerNames = [
  'Strict-Transport-Security',
  'Content-Security-Policy',
  'Content-Security-Policy-Report-Only',
  'X-Frame-Options',
  'X-Content-Type-Options',
  'X-XSS-Protection',
  'Referrer-Policy',
  'Permissions-Policy',
  'X-Robots-Tag',
  'Cache-Control',
  'Access-Control-Allow-Origin',
  'Cross-Origin-Opener-Policy',
  'Cross-Origin-Embedder-Policy',
  'Cross-Origin-Resource-Policy',
  'Server',
  'X-Powered-By',
] as const;
export type HeaderName = (typeof headerNames)[number];
/** An empty value removes the header. */
export type RouteHeaders = { readonly [Name in HeaderName]?: string };
type Header = readonly [name: string, value: string];

/**
 * The most bytes of all header values of one route. The proxy keeps that much room in each buffer.
 */
const headerBytesMax = 3_000;

/** Checks the headers of one route, and puts them in the list's order. Errors: `invalid`. */
export function readHeaders(given: readonly Header[]): RouteHeaders {
  const values = new Map<HeaderName, string>();
  let bytes = 0;
  for (const [written, padded] of given) {
    const name = headerNames.find((known) => known.toLowerCase() === written.toLowerCase());
    if (name === undefined)
      throw invalid(
        `a route cannot set the header ${quote(written)}: set it in your program, or use ${headerNames.join(', ')}`,
      );
    if (values.has(name)) throw invalid(`the header ${name} is given twice`);
    // HTTP ignores the blanks around a value, and a folded text of YAML ends with a line break.
    const value = padded.trim();
    if (/(?!\t)[\p{Cc}\p{Cs}]/u.test(value))
      throw invalid(`the header ${name} has a line break or control character: write it as one line`);
    bytes += new TextEncoder().encode(value).length;
    if (bytes > headerBytesMax)
      throw invalid(
        `the header ${name} is too long: the headers of a route have at most ${headerBytesMax} bytes in all`,
      );
    values.set(name, value);
  }
  return Object.fromEntries(headerNames.filter((name) => values.has(name)).map((name) => [name, values.get(name)]));
}

/**
 * The characters that a header's value escapes, because in a label blanks separate routes, and
 * commas separate their fields.
 */
const escaped = /[%,\s]/g;

/** Writes `NAME:VALUE` for a label or flag. */
export function formatHeader([name, value]: Header): string {
  return `${name}:${value.replace(escaped, encodeURIComponent)}`;
}

/**
 * Parses `NAME:VALUE`, and undoes only the escapes that `formatHeader` writes. Errors: `invalid`.
 */
export function parseHeader(field: string): Header {
  const [, name, value = ''] = /^([^:]*):(.*)$/s.exec(field) ?? [];
  if (name === undefined) throw invalid('use NAME:VALUE, or NAME: to remove a header');
  const decode = (code: string) => (decodeURIComponent(code).match(escaped) ? decodeURIComponent(code) : code);
  return [name, value.replace(/%[02][\da-f]|%c2%a0|%e[1-3f](%[89ab][\da-f]){2}/gi, decode)];
}
