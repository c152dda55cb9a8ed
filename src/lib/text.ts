/** Escapes control characters and bidirectional marks, so that untrusted text is safe to print. */

const unprintable = /[\p{Cc}\u2028\u2029\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/gu;

/** Escapes control characters, as in `\u001b`. */
export function printable(text: string): string {
  return text.replace(unprintable, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** Like `printable`, but keeps newlines. */
export function printableLines(text: string): string {
  return text.split('\n').map(printable).join('\n');
}

/** Like `printable`, but keeps tabs and line ends. */
export function printableText(text: string): string {
  return text.replaceAll('\r\n', '\n').replace(unprintable, (mark) => ('\t\n'.includes(mark) ? mark : printable(mark)));
}

/**
 * Capitalizes the text, unless it begins with a URL or a name such as `app_db.1`. A plain word is
 * kept only if it is `name`, and not the noun before that name, as in `job job`.
 */
export function asSentence(text: string, name?: string): string {
  const [first, second] = text.split(/[\s,:]+/, 2);
  if (first === name && second !== name) return text;
  return text.replace(/^[a-z](?=[a-z]*[,:]?\s)/, (letter) => letter.toUpperCase());
}

/** Quotes, escapes and truncates text for use in a message. */
export function quote(text: string, charsMax = 60): string {
  return printable(JSON.stringify(text.length <= charsMax ? text : `${text.slice(0, charsMax)}…`));
}

/**
 * Removes colours and cursor movements. The result still needs `printable`. Node's
 * `stripVTControlCharacters` takes quadratic time on hostile text.
 */
export function withoutColours(text: string): string {
  const [first, ...sequences] = text.split('\u001b[');
  return first + sequences.map((rest) => rest.replace(/^[\d;:?]*[a-z]/i, '')).join('');
}

/** `1 task`, `2 tasks`. */
export function plural(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}

/** `running` → `Running`. */
export function capitalize(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Cuts to `width` characters, marking the cut. */
export function ellipsis(text: string, width: number): string {
  const chars = [...text];
  return chars.length <= width ? text : `${chars.slice(0, width - 1).join('')}…`;
}

const sizeUnits = { 1000: ['B', 'kB', 'MB', 'GB', 'TB', 'PB'], 1024: ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'] };

/** `12.3MB`, in powers of 1,000 as Docker shows most sizes, or `11.73MiB` as it shows memory. */
export function humanSize(bytes: number, base: 1000 | 1024 = 1000): string {
  const power = sizeUnits[base].findLastIndex((_, at) => at === 0 || base ** at <= bytes);
  return `${Number((bytes / base ** power).toPrecision(4))}${sizeUnits[base][power]}`;
}

/**
 * Formats one word of a shell command. The word gets quotes only if it needs them, or with
 * `alwaysQuote`.
 */
export function shellArgument(text: string, { alwaysQuote = false } = {}): string {
  return !alwaysQuote && /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}

/** `2027-03-28 01:30 UTC`. */
export function minuteText(time: number): string {
  return `${new Date(time).toISOString().slice(0, 16).replace('T', ' ')} UTC`;
}
