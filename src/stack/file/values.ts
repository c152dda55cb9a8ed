/** Parsers for values in Docker's flags and Compose files: sizes, CPU counts, shell words. */
import { invalid } from '../../lib/errors.ts';
import { capability } from '../../model/values/capabilities.ts';
import { bytesIn } from '../../model/values/size.ts';

/** Parses a size such as `64m`, `1.5GiB` or `512` to bytes. Units are powers of 1024. */
export function parseBytes(text: string): number {
  const bytes = bytesIn(text, 1024);
  if (bytes === undefined) throw invalid(`invalid size: '${text}'`);
  if (bytes > Number.MAX_SAFE_INTEGER) throw invalid(`invalid size: '${text}' is too large`);
  return bytes;
}

/** The memory limit that lifts the limit of an earlier file. */
export const unlimited = '-1';

/** Parses a decimal number of CPUs to billionths. */
export function parseCpus(text: string): number {
  const match = /^(\d*)(?:\.(\d*))?$/.exec(text.trim());
  const whole = match?.[1] ?? '';
  const fraction = match?.[2] ?? '';
  if (match === null || whole + fraction === '') {
    throw invalid(`failed to parse ${text} as a rational number`);
  }
  if (fraction.replace(/0+$/, '').length > 9) throw invalid('value is too precise');
  const billionths = Number(whole || '0') * 1e9 + Number(fraction.slice(0, 9).padEnd(9, '0'));
  if (!Number.isSafeInteger(billionths)) throw invalid(`${text} CPUs are too many`);
  return billionths;
}

/**
 * Splits a command line as a POSIX shell would, without expansions. Docker's flags have comments.
 * Stack files have none, as in Compose, since a variable's value may begin with `#`.
 */
export function splitWords(line: string, { hasComments } = { hasComments: true }): string[] {
  const words: string[] = [];
  let word: string | undefined;
  let quote = '';
  for (let at = 0; at < line.length; at++) {
    const char = line[at] ?? '';
    if (quote === "'") {
      if (char === quote) quote = '';
      else word += char;
    } else if (char === '\\') {
      const next = line[++at];
      if (next === undefined) throw invalid(`EOF found after escape character in: ${line}`);
      word = (word ?? '') + (quote === '"' && !'"\\$`'.includes(next) ? `\\${next}` : next);
    } else if (quote === '"') {
      if (char === quote) quote = '';
      else word += char;
    } else if (char === '"' || char === "'") {
      quote = char;
      word ??= '';
    } else if (' \t\r\n'.includes(char)) {
      if (word !== undefined) words.push(word);
      word = undefined;
    } else if (hasComments && char === '#' && word === undefined) {
      const end = line.indexOf('\n', at);
      at = end < 0 ? line.length : end;
    } else {
      word = (word ?? '') + char;
    }
  }
  if (quote !== '') throw invalid(`EOF found when expecting closing quote in: ${line}`);
  if (word !== undefined) words.push(word);
  return words;
}

/**
 * Splits one record of comma-separated values with CSV quoting, as Docker's `--mount` and
 * `--publish` use it.
 */
export function splitCsv(text: string): string[] {
  const fields: string[] = [];
  let field = '';
  let quoted = false;
  for (let at = 0; at < text.length; at++) {
    const char = text[at] ?? '';
    if (quoted) {
      if (char !== '"') field += char;
      else if (text[at + 1] === '"') field += text[++at];
      else quoted = false;
    } else if (char === '"' && field === '') quoted = true;
    else if (char === '"') throw invalid(`parse error: bare " in non-quoted field in: ${text}`);
    else if (char === ',') {
      fields.push(field);
      field = '';
    } else field += char;
  }
  if (quoted) throw invalid(`parse error: missing closing " in: ${text}`);
  fields.push(field);
  return fields;
}

/** Accepts Go's boolean spellings: `true`, `1`, `t` … */
export function parseBool(text: string): boolean {
  if (['1', 't', 'T', 'true', 'TRUE', 'True'].includes(text)) return true;
  if (['0', 'f', 'F', 'false', 'FALSE', 'False'].includes(text)) return false;
  throw invalid(`strconv.ParseBool: parsing "${text}": invalid syntax`);
}

/** Parses a non-negative integer. */
export function parseUint(text: string): number {
  const value = /^\d+$/.test(text) ? Number(text) : Number.NaN;
  if (!Number.isSafeInteger(value)) throw invalid(`"${text}" is not a whole number of 0 or more`);
  return value;
}

/**
 * Normalizes a list of capabilities: `NET_ADMIN` becomes `CAP_NET_ADMIN`, and `ALL` absorbs the
 * others. The result is sorted, without repeats.
 */
export function normalizeCapabilities(names: readonly string[]): string[] {
  const full = names.map(capability);
  return full.includes('ALL') ? ['ALL'] : [...new Set(full)].sort();
}

/**
 * Normalizes the added and dropped capabilities. A capability that is both added and dropped is
 * added, as in Docker.
 */
export function effectiveCapabilities(
  add: readonly string[],
  drop: readonly string[],
): { readonly add: string[]; readonly drop: string[] } {
  const added = normalizeCapabilities(add);
  const dropped = normalizeCapabilities(drop);
  return { add: added, drop: dropped.filter((name) => !added.includes(name)) };
}
