/** The syntax of systemd's `EnvironmentFile`, as systemd 254 and later read it. Pure. */

/** What is neither blank nor a comment. Quotes and backslashes may take it over several lines. */
export interface Entry {
  readonly line: number;
  /** Where it is in the text, with its line end. */
  readonly start: number;
  readonly end: number;
  /** Everything before `=`, which need not be a valid name. */
  readonly name: string;
  /** Undefined: there is no `=`. */
  readonly value: string | undefined;
  /** What follows the quoted parts of the value, as written. */
  readonly unquoted: string;
}

/** Quotes count only at the start of a value, or after other quotes. An open one takes the rest. */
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

/** Blanks inside are matched too, or each of them would begin a search for the end. */
function withoutEscapes(text: string): string {
  return text.replace(/\\(?:[\r\n]|(.?))|^[ \t]+|[ \t]+$|([ \t]+)/gs, '$1$2');
}

/** Whether the entry sets a variable. U+FFFD stands for bytes that are not UTF-8. */
export function isAssignment(entry: Entry): entry is Entry & { readonly value: string } {
  return /^[A-Za-z_]\w*$/.test(entry.name) && entry.value !== undefined && !/[\0\ufffd]/.test(entry.value);
}
