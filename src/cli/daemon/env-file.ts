/** The syntax of systemd's `EnvironmentFile`, as systemd 254 and later read it. Pure. */

/**
 * A statement of the file, which is neither blank nor a comment. Quotes and backslashes may
 * continue an entry over several lines.
 */
export interface Entry {
  readonly line: number;
  /** The offset of the entry in the text. The range up to `end` includes the line end. */
  readonly start: number;
  readonly end: number;
  /** Everything before `=`, which need not be a valid name. */
  readonly name: string;
  /** Undefined if the entry has no `=`. */
  readonly value: string | undefined;
  /** What follows the quoted parts of the value, as written. */
  readonly unquoted: string;
}

/**
 * Quotes count only at the start of a value, or after other quotes. A quote that is never closed
 * takes the rest of the text.
 */
const quotedPart = /[ \t]*(?:'([^']*)'?|"((?:\\.?|[^"\\])*)"?)/gs;
const statement = new RegExp(
  String.raw`[#;][^\r\n]*|(?<name>\S[^=\r\n]*)` +
    String.raw`(?:=(?<quoted>(?:${quotedPart.source})*)(?<unquoted>(?:\\.?|[^\r\n\\])*))?(?:\r\n?|\n)?`,
  'gs',
);

export function entriesOf(text: string): readonly Entry[] {
  const entries: Entry[] = [];
  let [line, counted] = [1, 0];
  for (const { 0: whole, index: start, groups: { name, quoted, unquoted = '' } = {} } of text.matchAll(statement)) {
    if (name === undefined) continue;
    line += text.slice(counted, start).split(/\r\n?|\n/).length - 1;
    counted = start;
    const value = quoted === undefined ? undefined : withoutQuotes(quoted) + withoutEscapes(unquoted);
    entries.push({ line, start, end: start + whole.length, name: name.trimEnd(), value, unquoted });
  }
  return entries;
}

function withoutQuotes(text: string): string {
  return text.replace(
    quotedPart,
    (_, single: string | undefined, double: string) => single ?? double.replace(/\\(?:(["\\$`])|\n|$)/g, '$1'),
  );
}

/**
 * Resolves the backslashes of an unquoted value, and trims its blanks. The pattern also matches
 * runs of blanks inside the value, because otherwise each blank would begin a new search for the
 * end of the text.
 */
function withoutEscapes(text: string): string {
  return text.replace(/\\(?:[\r\n]|(.?))|^[ \t]+|[ \t]+$|([ \t]+)/gs, '$1$2');
}

/** Whether the entry sets a variable. U+FFFD stands for bytes that are not UTF-8. */
export function isAssignment(entry: Entry): entry is Entry & { readonly value: string } {
  return /^[A-Za-z_]\w*$/.test(entry.name) && entry.value !== undefined && !/[\0\ufffd]/.test(entry.value);
}
