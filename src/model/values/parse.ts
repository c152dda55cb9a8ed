/**
 * Turns untrusted input into values. A reader returns a new value with known fields only, or throws
 * `invalid` and names the field. Everything that becomes part of a command, a path or a
 * configuration file has passed one. These readers are for documents of our own: messages between
 * nodes, and files. Those for Docker's documents are in `rules/types.ts`.
 */
import { ClusterError, invalid, messageOf } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';
import { canonicalAddress, formatBlock, parseAddress, parseBlock } from './ip.ts';

export type Reader<T> = (value: unknown) => T;
type Fields = Readonly<Record<string, unknown>>;

/**
 * Makes the reader of a record from one reader for each field. A field of `T` without a reader does
 * not compile.
 */
export function record<T extends object>(readers: { readonly [K in keyof T]-?: Reader<T[K]> }): Reader<T> {
  const fields = Object.entries(readers) as [string, Reader<unknown>][];
  return (value) => {
    if (typeof value !== 'object' || value === null || Array.isArray(value)) throw not('a record', value);
    const made: Record<string, unknown> = {};
    for (const [name, read] of fields) {
      const field = within(name, () => read((value as Fields)[name]));
      if (field !== undefined) made[name] = field;
    }
    return made as T;
  };
}

/** Makes a reader that also accepts an absent value. `record` leaves absent fields out. */
export function optional<T>(read: Reader<T>): Reader<T> {
  return (value) => (value === undefined ? (undefined as T) : read(value));
}

export function list<T>(read: Reader<T>, countMax = Number.POSITIVE_INFINITY): Reader<readonly T[]> {
  return (value) => {
    if (!Array.isArray(value)) throw not('a list', value);
    if (value.length > countMax) throw invalid(`the list has more than ${countMax} entries`);
    return value.map(read);
  };
}

export function dictionary<T>(read: Reader<T>): Reader<Readonly<Record<string, T>>> {
  return (value) => {
    if (typeof value !== 'object' || value === null || Array.isArray(value)) throw not('a record', value);
    return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, read(field)]));
  };
}

export function oneOf<const T extends string>(...values: readonly T[]): Reader<T> {
  return (value) => {
    const found = values.find((one) => one === value);
    if (found === undefined) throw not(`one of ${values.join(', ')}`, value);
    return found;
  };
}

export function wholeNumber(min: number, max: number): Reader<number> {
  return (value) => {
    if (typeof value !== 'number' || !Number.isInteger(value) || value < min || value > max) {
      throw not(`a number from ${min} to ${max}`, value);
    }
    return value;
  };
}

/**
 * Makes a reader of the values that pass a test. `what` names those values in errors, as in `a
 * digest`.
 */
export function satisfying<T>(what: string, passes: (value: unknown) => boolean): Reader<T> {
  return (value) => {
    if (!passes(value)) throw not(what, value);
    return value as T;
  };
}

export function matching(pattern: RegExp, what: string): Reader<string> {
  return satisfying(what, (value) => typeof value === 'string' && pattern.test(value));
}

/** Free text. It is never part of a command. */
export const text: Reader<string> = matching(/^/, 'a text');
export const flag = satisfying<boolean>('true or false', (value) => typeof value === 'boolean');
export const port = wholeNumber(1, 65_535);
/** The id of an object. It is part of paths and of interface names. */
export const id = matching(/^[A-Za-z0-9][A-Za-z0-9_.-]{0,127}$/, 'an id');
/** The kernel refuses longer host names. */
export const hostname = matching(/^[^\s\p{C}#]{1,64}$/u, 'a host name of 1 to 64 characters, without spaces');
/** One word of a line. */
export const word = matching(/^[^\s\p{C}#]{1,255}$/u, 'one word');

/** 32 bytes in hex. The error does not show the value. */
export const secretKey: Reader<string> = (value) => {
  if (typeof value !== 'string' || !/^[0-9a-f]{64}$/.test(value)) throw invalid('the value is not a key');
  return value;
};

/** An IP address without a prefix length. */
export const address: Reader<string> = (value) => {
  if (typeof value !== 'string' || parseAddress(value) === undefined) throw not('an IP address', value);
  return canonicalAddress(value);
};

export const ipv4Address: Reader<string> = (value) => {
  const read = address(value);
  if (read.includes(':')) throw not('an IPv4 address', value);
  return read;
};

/** A network, e.g. `10.0.1.0/24`. */
export const block: Reader<string> = (value) => {
  const parsed = typeof value === 'string' ? parseBlock(value) : undefined;
  if (parsed === undefined) throw not('a block of IP addresses', value);
  return formatBlock(parsed);
};

/** An address with the prefix of its network, e.g. `10.0.1.5/24`. */
export const interfaceAddress: Reader<string> = (value) => {
  const [bare = '', prefix = ''] = typeof value === 'string' && parseBlock(value) !== undefined ? value.split('/') : [];
  if (bare === '') throw not('an IP address with a prefix', value);
  return `${canonicalAddress(bare)}/${Number(prefix)}`;
};

/** Stands for the address of the node that the container runs on. */
export const hostGateway = 'host-gateway';

const hostsLineMax = 4096;

/** A line of /etc/hosts: `IP host [alias…]`. */
export const hostsLine: Reader<string> = (value) => {
  const fits = typeof value === 'string' && value.length <= hostsLineMax;
  const [first, ...names] = fits ? value.trim().split(/[ \t]+/) : [];
  if (names.length === 0) throw not('an IP address and a host name', value);
  return [first === hostGateway ? first : address(first), ...names.map(word)].join(' ');
};

/**
 * Throws if any string in the document contains NUL. The kernel would truncate it there and use a
 * value that was never validated.
 */
export function withoutNull<T>(document: T): T {
  // A replacer makes `stringify` several times slower.
  if (!JSON.stringify([document]).includes('\\u0000')) return document;
  JSON.stringify(document, (name, value: unknown) => {
    if (typeof value !== 'string' || !value.includes('\0')) return value;
    throw invalid(`${name}: ${quote(value)} has a null character`);
  });
  return document;
}

const depthMax = 64;

/**
 * Throws if lists and records nest more than 64 levels deep. Fields that no reader knows may be
 * kept, and the store walks them by recursion, which a few kB of brackets would overflow.
 */
export function withinDepth<T>(document: T, depth = 0): T {
  if (typeof document !== 'object' || document === null || ArrayBuffer.isView(document)) return document;
  if (depth === depthMax) throw invalid(`it is nested more than ${depthMax} levels deep`);
  for (const value of Object.values(document)) withinDepth(value, depth + 1);
  return document;
}

/** Prefixes errors with `what`. */
export function within<T>(what: string, read: () => T): T {
  try {
    return read();
  } catch (cause) {
    throw new ClusterError('invalid', `${what}: ${messageOf(cause)}`, { cause });
  }
}

function not(what: string, value: unknown): ClusterError {
  const given = typeof value === 'string' ? quote(value) : value === null ? 'null' : typeof value;
  return invalid(`${given} is not ${what}`);
}
