/** Writes an error page in the form that HAProxy can send. Pure. */

/** A longer page would not fit into a command, which has it in base64. */
const encodedBytesMax = 20_000;
/** U+2028 in UTF-8. It ends a line of JavaScript, and so a comment that begins with `//`. */
const lineSeparator = '\xe2\x80\xa8';
const lineBreak = /\r\n?|\n/g;

/**
 * Returns the page without line breaks, which HAProxy would send as `%0A`. Where a break has a
 * meaning, its stand-in has the same, unless the page would grow too long. Both are in base64.
 */
export function encodeErrorPage(page: string): string {
  const html = Buffer.from(page, 'base64').toString('latin1');
  const retained = html.replace(/(<(script|pre|textarea)\b[^<>]*>)(.*?)(?=<\/\2|$)/gis, keepBreaks);
  const fitting = retained.length > encodedBytesMax ? html : retained;
  return Buffer.from(fitting.replace(lineBreak, ' '), 'latin1').toString('base64');
}

function keepBreaks(_: string, startTag: string, name: string, content: string): string {
  if (name.toLowerCase() === 'script') return startTag + content.replace(lineBreak, lineSeparator);
  return startTag + content.replace(/<[a-z][^<>]*>|\r\n?|\n/gi, (found) => (found.startsWith('<') ? found : '&#10;'));
}
