/** The way in which Go prints values: `%v`, and the verbs of `printf` that templates can use. */
import { invalid } from './errors.ts';
import { isRecord } from './record.ts';

/** Formats a value as Go prints it with %v: `[a b]`, `map[k:v]`. */
export function goText(value: unknown): string {
  if (value === undefined || value === null) return '<no value>';
  if (Array.isArray(value)) return `[${value.map(goText).join(' ')}]`;
  if (isRecord(value)) {
    const parts = Object.keys(value)
      .sort()
      .map((key) => `${key}:${goText(value[key])}`);
    return `map[${parts.join(' ')}]`;
  }
  return String(value);
}

/**
 * Reads a number, also from a text. Go would not, but `.Task.Slot` is a text, and nobody who writes
 * `%02d` wants Go's `%!d(string=01)`. An empty text is the slot of a global service.
 */
export function toNumber(value: unknown): number {
  if (typeof value === 'number') return value;
  if (typeof value === 'string' && /^(-?\d+(\.\d+)?)?$/.test(value)) return Number(value);
  throw invalid(`${JSON.stringify(goText(value))} is not a number`);
}

/** A verb, with its flags, width and precision. */
export const verbPattern = /%([-+# 0]*)(\d*)(?:\.(\d*))?(.?)/gs;

/** The largest width or precision, so that no template can ask for gigabytes. */
export const widthMax = 999;

/** The most digits after the point that `%f` prints. */
const fractionDigitsMax = 20;

/**
 * Formats as Go's `printf` does. Errors: `invalid` for a verb or flag that is not implemented, and
 * where Go would write a complaint such as `%!s(MISSING)` into the result.
 */
export function printf(format: string, values: readonly unknown[]): string {
  let used = 0;
  const result = format.replace(verbPattern, (written, flags: string, width: string, digits: unknown, verb: string) => {
    if (verb === '%') return '%';
    const convert = Object.hasOwn(verbs, verb) ? verbs[verb] : undefined;
    if (convert === undefined || /[^-0]/.test(flags))
      throw invalid(`${written} is not supported: use %s, %v, %q, %t, %d, %f, %x or %X, and the flags - and 0`);
    const precision = digits === undefined ? undefined : Number(digits);
    if (Math.max(Number(width), precision ?? 0) > widthMax) throw invalid(`${written} is wider than ${widthMax}`);
    if (used === values.length) throw invalid(`${written} has no value: write %% for a percent sign`);
    const value = values[used++];
    const isList = typeof value === 'object' && value !== null;
    if (isList && written !== '%v' && written !== '%s') throw invalid(`${written} cannot print a list or map: use %v`);
    const text = convert(value, precision);
    const isNumber = typeof value === 'number' || verb === 'd' || verb === 'f';
    // In Go, an integer's precision turns the flag 0 off.
    const hasZeros = flags.includes('0') && !(isNumber && verb !== 'f' && precision !== undefined);
    const gap = Math.max(0, Number(width) - (width === '' ? 0 : [...text].length));
    if (flags.includes('-')) return text + ' '.repeat(gap);
    if (!hasZeros) return ' '.repeat(gap) + text;
    return text.replace(isNumber ? /^-?/ : /^/, (sign) => sign + '0'.repeat(gap));
  });
  if (used < values.length) throw invalid(`the format takes ${used} of its ${values.length} values`);
  return result;
}

type Verb = (value: unknown, precision: number | undefined) => string;

const verbs: Readonly<Record<string, Verb>> = {
  s: formatText,
  t: goText,
  v: (value, precision) =>
    typeof value === 'number' && precision !== undefined
      ? formatInteger(value, 10, precision)
      : formatText(value, typeof value === 'string' ? precision : undefined),
  q: (value, precision) => JSON.stringify(formatText(value, precision)),
  d: (value, precision) => (value === '' ? '' : formatInteger(value, 10, precision)),
  f: formatFraction,
  x: formatHex,
  X: (value, precision) => formatHex(value, precision).toUpperCase(),
};

function formatText(value: unknown, precision: number | undefined): string {
  return precision === undefined ? goText(value) : [...goText(value)].slice(0, precision).join('');
}

function formatInteger(value: unknown, radix: number, precision = 1): string {
  const number = toNumber(value);
  if (!Number.isInteger(number)) throw invalid(`${number} is not a whole number: use %f`);
  const digits = number === 0 ? '' : Math.abs(number).toString(radix);
  return `${number < 0 ? '-' : ''}${digits.padStart(precision, '0')}`;
}

/** Go rounds an exact half to the even digit, which `toFixed` alone does not. */
function formatFraction(value: unknown, precision = 6): string {
  if (precision > fractionDigitsMax) throw invalid(`%f prints at most ${fractionDigitsMax} digits after the point`);
  const format = new Intl.NumberFormat('en', {
    useGrouping: false,
    minimumFractionDigits: precision,
    maximumFractionDigits: precision,
    roundingMode: 'halfEven',
  });
  return format.format(toNumber(value).toFixed(100) as `${number}`);
}

function formatHex(value: unknown, precision: number | undefined): string {
  if (typeof value !== 'string') return formatInteger(value, 16, precision);
  return Buffer.from(value).subarray(0, precision).toString('hex');
}
