/**
 * Schemas for values in Docker's documents: JSON type, check and default. Decoding follows Go's
 * JSON decoder, because Docker's clients rely on it: keys match without regard to case, null is
 * absence, unknown keys are ignored. The result uses Docker's spelling of the keys. Documents of
 * our own have neither defaults nor other spellings: `parse.ts` reads them.
 */
import { type ClusterError, invalid, unsupported } from '../../lib/errors.ts';
import { isRecord } from '../../lib/record.ts';

export interface Type<T> {
  /** Reads a JSON value. Errors: `invalid`, naming the path. */
  decode(value: unknown, path: string): T;
  /** Rejects values that the cluster cannot run. Errors: `invalid`, `unimplemented`. */
  check(value: T, key?: string): void;
  /** Fills in defaults, so that equivalent values compare equal. */
  complete(value: T | undefined): unknown;
  /** The options inside an object, or inside the objects of a list. */
  readonly options?: Readonly<Record<string, Type<unknown>>>;
}

function leaf<T>(zero: T, name: string, is: (value: unknown) => value is T): Type<T> {
  return {
    decode(value, path) {
      if (value === null) return zero;
      if (!is(value)) throw mismatch(path, name, value);
      return value;
    },
    check() {},
    complete: (value) => value,
  };
}

export const string = leaf('', 'string', (value) => typeof value === 'string');
export const boolean = leaf(false, 'boolean', (value) => typeof value === 'boolean');
export const float = leaf(0, 'number', (value) => typeof value === 'number');
export const integer = leaf(0, 'integer', isInt64);
export const unsigned = leaf(0, 'unsigned integer', (value): value is number => isInt64(value) && value >= 0);

export const base64: Type<string> = {
  ...string,
  decode(value, path) {
    const text = string.decode(value, path).replaceAll(/[\r\n]/g, '');
    if (!/^[A-Za-z0-9+/]*={0,2}$/.test(text)) throw invalid(`invalid JSON: illegal base64 data in field ${path}`);
    return text;
  },
};

/**
 * The type of a text with fixed values. This type accepts any text, and the control API checks the
 * value.
 */
export function literal<T extends string>(): Type<T> {
  return string as unknown as Type<T>;
}

export interface OptionRules<T> {
  /** For a value that is parsed before use, pass that parser as the check. */
  readonly check?: (value: T, key: string) => unknown;
  /** What an absent value means. */
  readonly default?: T;
  /** Other values that mean the default. The empty string always does. */
  readonly defaultAliases?: readonly T[];
}

export function option<T>(type: Type<T>, { check, default: preset, defaultAliases = [] }: OptionRules<T>): Type<T> {
  const isSet = (value: T | undefined): value is T =>
    value !== undefined && (value as unknown) !== '' && !defaultAliases.includes(value);
  return {
    ...type,
    check(value, key = '') {
      if (!isSet(value)) return;
      type.check(value, key);
      check?.(value, key);
    },
    complete: (value) => type.complete(isSet(value) ? value : preset),
  };
}

/** One of `values`, of which the first is the default. `refuse` makes the error for any other. */
export function choice<const T extends string>(values: readonly T[], refuse: (value: string) => ClusterError): Type<T> {
  return option(literal<T>(), {
    check: (value) => {
      if (!values.includes(value)) throw refuse(value);
    },
    default: values[0] as T,
  });
}

/**
 * Makes the type of an option of Docker's that is not supported. Only an empty value is accepted.
 * `thing` is the start of the error, and ends in its verb: `image mounts are`.
 */
export function refused<T>(thing: string): Type<T> {
  const check = (value: unknown) => {
    if (!isEmpty(value)) throw unsupported(thing);
  };
  return { decode: (value) => check(value) as T, check, complete: () => undefined };
}

export function list<T>(item: Type<T>): Type<readonly T[]> {
  return {
    decode(value, path) {
      if (!Array.isArray(value)) throw mismatch(path, 'array', value);
      return value.map((element: unknown, at) => item.decode(element, `${path}[${at}]`));
    },
    check(values, key) {
      for (const value of values) item.check(value, key);
    },
    complete: (values = []) => values.map((value) => item.complete(value)),
    ...(item.options && { options: item.options }),
  };
}

export const labels: Type<Readonly<Record<string, string>>> = {
  decode(value, path) {
    if (!isRecord(value)) throw mismatch(path, 'object', value);
    const entries = Object.entries(value).filter(([, element]) => element !== null);
    return Object.fromEntries(entries.map(([key, element]) => [key, string.decode(element, `${path}.${key}`)]));
  },
  check() {},
  complete: (value) => value,
};

/** One row for each key of `T`. A missing row does not compile. */
type Rows<T> = { readonly [K in keyof T]-?: Type<Exclude<T[K], undefined>> };

export interface ObjectOptions<T> {
  /** The values of absent keys that `T` requires, as in Go. */
  readonly zero?: Partial<T>;
  /** Keys of Docker's that `T` does not have, see `refused`. */
  readonly refused?: Readonly<Record<string, string>>;
  /** The check of options that depend on each other. It runs last. */
  readonly check?: (value: T) => unknown;
}

export function object<T extends object>(rows: Rows<T>, more: ObjectOptions<T> = {}): Type<T> {
  const others = Object.entries(more.refused ?? {}).map(([key, thing]) => [key, refused(thing)] as const);
  const options: Readonly<Record<string, Type<unknown>>> = { ...rows, ...Object.fromEntries(others) };
  const entries = Object.entries(options);
  const spelling = new Map(entries.map(([key]) => [key.toLowerCase(), key]));
  return {
    options,
    decode(value, path) {
      const result: Record<string, unknown> = { ...more.zero };
      if (value !== null && !isRecord(value)) throw mismatch(path, 'object', value);
      for (const [given, element] of Object.entries(value ?? {})) {
        const key = spelling.get(given.toLowerCase());
        if (key === undefined || element === null) continue;
        const decoded = options[key]?.decode(element, path === '' ? key : `${path}.${key}`);
        if (decoded !== undefined) result[key] = decoded;
      }
      return result as T;
    },
    check(value) {
      const given = value as Readonly<Record<string, unknown>>;
      for (const [key, type] of entries) if (given[key] !== undefined) type.check(given[key], key);
      more.check?.(value);
    },
    complete(value) {
      const completed: Record<string, unknown> = { ...value };
      for (const [key, type] of entries) completed[key] = type.complete(completed[key]);
      return completed;
    },
  };
}

function mismatch(path: string, wanted: string, value: unknown): ClusterError {
  const found = Array.isArray(value) ? 'array' : typeof value;
  return invalid(`invalid JSON: cannot use ${found} as ${wanted} in field ${path || 'of the body'}`);
}

/**
 * Whether the value is an integer in the range of Go's int64. Beyond 2^53 (104 days in nanoseconds)
 * the last digits are lost, but the number is still written as an integer.
 */
function isInt64(value: unknown): value is number {
  return typeof value === 'number' && Number.isInteger(value) && Math.abs(value) < 2 ** 63;
}

function isEmpty(value: unknown): boolean {
  if (value === null || value === '' || value === 0 || value === false) return true;
  return typeof value === 'object' && Object.values(value ?? {}).every(isEmpty);
}
