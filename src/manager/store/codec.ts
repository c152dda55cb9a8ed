/**
 * Log entries as bytes: lines of JSON (JSON text never contains a raw newline). The first line is
 * the header, then one line per shared value, then one line with the changes. What many tasks of a
 * service have in common (spec, labels, endpoint) is a shared value: written once, and one object
 * again after decoding. An update carries only the fields that differ from the version it expects,
 * which every replica has when it applies the entry.
 */

import { ClusterError } from '../../lib/errors.ts';
import { readableKinds } from '../../model/kinds.ts';
import type { Origin } from '../../model/messages/event.ts';
import type { TableName } from '../../model/objects.ts';
import { tableNames } from '../../model/objects.ts';
import type { Change } from '../../model/view.ts';
import { deepFreeze } from './freeze.ts';
import type { Row, State } from './state.ts';

/** SwarmKit's limit on one transaction. A larger entry would delay heartbeats. */
export const entryBytesMax = 1.5 * 1024 * 1024;
const formatVersion = 1;
const utf8 = new TextEncoder();

export interface DecodedEntry {
  readonly now: number;
  readonly origin?: Origin | undefined;
  readonly changes: readonly DecodedChange[];
}

/**
 * `object` is complete for `create` and `update` (without meta), the changed fields for `patch`.
 */
export type DecodedChange =
  | {
      readonly action: 'create' | 'update';
      readonly table: TableName;
      readonly id: string;
      readonly expected: number;
      /** See `TableChange`. */
      readonly newest?: string;
      readonly object: Document;
    }
  | {
      readonly action: 'patch';
      readonly table: TableName;
      readonly id: string;
      readonly expected: number;
      readonly object: Document;
      readonly dropped: readonly string[];
    }
  | { readonly action: 'remove'; readonly table: TableName; readonly id: string; readonly expected: number };

export type Document = Record<string, unknown>;

/**
 * The fields whose values the objects of a table share. Such a field always holds an object, so a
 * number there is a reference to a shared value.
 */
const sharedFields: Readonly<Partial<Record<TableName, readonly string[]>>> = {
  task: ['spec', 'serviceLabels', 'endpoint'],
};

/** Collects shared values while encoding: by identity first, then by their text. */
export class SharedWriter {
  readonly #byIdentity = new Map<object, number>();
  readonly #byText = new Map<string, number>();
  readonly #onNew: (text: string) => void;

  constructor(onNew: (text: string) => void) {
    this.#onNew = onNew;
  }

  get count(): number {
    return this.#byText.size;
  }

  /** Returns a shallow copy of `document` with references in place of shared values. */
  replace(table: TableName, document: Document): Document {
    const copy = { ...document };
    for (const field of sharedFields[table] ?? []) {
      const value = copy[field];
      if (typeof value === 'object' && value !== null) copy[field] = this.#reference(value);
    }
    return copy;
  }

  #reference(value: object): number {
    const known = this.#byIdentity.get(value);
    if (known !== undefined) return known;
    const text = JSON.stringify(value);
    let at = this.#byText.get(text);
    if (at === undefined) {
      at = this.#byText.size;
      this.#byText.set(text, at);
      this.#onNew(text);
    }
    this.#byIdentity.set(value, at);
    return at;
  }
}

/** Puts the shared values back, in place. */
export function resolveShared(table: TableName, document: Document, shared: readonly object[]): void {
  for (const field of sharedFields[table] ?? []) {
    const at = document[field];
    if (typeof at !== 'number') continue;
    const value = shared[at];
    if (value === undefined) throw malformed('a reference to a missing shared value');
    document[field] = value;
  }
}

/**
 * Turns equal shared values of different entries into one object. The cache is bounded: the least
 * recently used values go first.
 */
export class Interner {
  readonly #known = new Map<string, object>();
  #chars = 0;

  intern(text: string): object {
    const known = this.#known.get(text);
    if (known !== undefined) {
      this.#known.delete(text);
      this.#known.set(text, known);
      return known;
    }
    const value = parseObject(text);
    deepFreeze(value);
    if (text.length <= internedCharsMax) this.#keep(text, value);
    return value;
  }

  #keep(text: string, value: object): void {
    // The key is a copy, because the text may be a slice that would keep the whole entry or
    // snapshot chunk in memory.
    this.#known.set(Buffer.from(text, 'utf8').toString('utf8'), value);
    this.#chars += text.length;
    for (const oldest of this.#known.keys()) {
      if (this.#known.size <= internedMax && this.#chars <= internedTotalCharsMax) return;
      this.#known.delete(oldest);
      this.#chars -= oldest.length;
    }
  }
}

const internedMax = 4096;
const internedCharsMax = 64 * 1024;
const internedTotalCharsMax = 8 * 1024 * 1024;

/**
 * Encodes the changes as one log entry, and refuses one that is too large. `state` gives the
 * versions that updates are written against.
 */
export function encodeEntry(changes: readonly Change[], now: number, state: State, origin?: Origin): Uint8Array {
  // The bytes do not come from Buffer's pool: Raft keeps thousands of entries, and each would keep
  // up to 64 KiB of the pool alive.
  const bytes = utf8.encode(formatEntry(changes, now, state, origin));
  if (bytes.length > entryBytesMax) throw tooLarge();
  return bytes;
}

/** Returns the text of an entry, whatever its size. */
export function formatEntry(changes: readonly Change[], now: number, state: State, origin?: Origin): string {
  const shared: string[] = [];
  const writer = new SharedWriter((text) => shared.push(text));
  const written = JSON.stringify(changes.map((change) => encodeChange(change, state, writer)));
  const header = JSON.stringify({ v: formatVersion, now, shared: shared.length, origin });
  return [header, ...shared, written].join('\n');
}

export function tooLarge(what = 'the change'): ClusterError {
  return new ClusterError(
    'invalid',
    `${what} is too large: one change of the cluster's state has at most ${entryBytesMax / 2 ** 20} MiB. Move large labels or variables into a config. A change of a service also stores its present spec, so if that is the large one, remove the service and create it again`,
  );
}

function encodeChange(change: Change, state: State, shared: SharedWriter): unknown[] {
  const { table, action, id, expected } = change;
  if (action === 'remove') return ['r', table, id, expected];
  const document = change.object as Document | undefined;
  if (document === undefined) throw new ClusterError('invalid', `${action} of ${table} ${id} carries no object`);
  const base = action === 'update' ? state.get(table, id) : undefined;
  if (base === undefined || base.meta.version !== expected) {
    // `meta: undefined` keeps the caller's meta, if any, out of the JSON: the store stamps its own.
    const whole = { ...shared.replace(table, document), meta: undefined };
    if (action === 'update') return ['u', table, id, expected, whole];
    return change.newest === undefined ? ['c', table, id, whole] : ['c', table, id, whole, change.newest];
  }
  const { changed, dropped } = difference(base as Row & Document, document);
  const patch: unknown[] = ['p', table, id, expected, shared.replace(table, changed)];
  if (dropped.length > 0) patch.push(dropped);
  return patch;
}

function difference(base: Document, next: Document): { changed: Document; dropped: string[] } {
  const changed: Document = {};
  const dropped: string[] = [];
  for (const key in next)
    if (key !== 'meta' && next[key] !== undefined && next[key] !== base[key]) changed[key] = next[key];
  for (const key in base) if (key !== 'meta' && next[key] === undefined) dropped.push(key);
  return { changed, dropped };
}

export interface Reading {
  /** Leaves out the tables of later releases, and lets their kinds pass. */
  readonly skipsUnknown?: boolean;
}

export function decodeEntry(bytes: Uint8Array, interner: Interner, { skipsUnknown }: Reading = {}): DecodedEntry {
  const lines = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('utf8').split('\n');
  const header = parseObject(lines[0] ?? '') as { v?: unknown; now?: unknown; shared?: unknown; origin?: Origin };
  if (header.v !== formatVersion) throw new TooNewError(`an entry of format ${String(header.v)}`);
  if (typeof header.now !== 'number' || typeof header.shared !== 'number')
    throw malformed('a header without time or count');
  if (lines.length !== header.shared + 2) throw malformed(`${lines.length} lines, ${header.shared} shared values`);
  const shared = lines.slice(1, -1).map((text) => interner.intern(text));
  const rows: unknown = JSON.parse(lines[lines.length - 1] ?? '');
  if (!Array.isArray(rows)) throw malformed('changes that are no list');
  const known = skipsUnknown ? rows.filter((row) => Array.isArray(row) && isTable(row[1])) : rows;
  const changes = known.map((row) => decodeChange(row, shared));
  if (!skipsUnknown)
    for (const change of changes) if (change.action !== 'remove') refuseUnknownKinds(change.table, change.object);
  return { now: header.now, origin: header.origin, changes };
}

function decodeChange(row: unknown, shared: readonly object[]): DecodedChange {
  if (!Array.isArray(row)) throw malformed('a change that is no list');
  const [action, table, id, third, fourth, fifth] = row as readonly unknown[];
  if (!isTable(table)) throw new TooNewError(`the table ${String(table)}`);
  if (typeof id !== 'string') throw malformed('a change without an id');
  if (action === 'c') {
    const newest = typeof fourth === 'string' ? { newest: fourth } : {};
    return { action: 'create', table, id, expected: 0, ...newest, object: revive(table, third, shared) };
  }
  if (typeof third !== 'number') throw malformed('a change without a version');
  if (action === 'r') return { action: 'remove', table, id, expected: third };
  const object = revive(table, fourth, shared);
  if (action === 'u') return { action: 'update', table, id, expected: third, object };
  if (action === 'p')
    return { action: 'patch', table, id, expected: third, object, dropped: (fifth as string[] | undefined) ?? [] };
  throw new TooNewError(`the action ${String(action)}`);
}

function revive(table: TableName, value: unknown, shared: readonly object[]): Document {
  if (!isDocument(value)) throw malformed('a change without an object');
  resolveShared(table, value, shared);
  return value;
}

/**
 * Throws if the cluster uses a kind that this version cannot read. That stops a manager which was
 * put back to a version that would misread the entries.
 */
export function refuseUnknownKinds(table: TableName, { kinds }: Document): void {
  if (table !== 'cluster' || !Array.isArray(kinds)) return;
  for (const kind of kinds) if (!readableKinds().includes(kind)) throw new TooNewError(`the kind ${String(kind)}`);
}

export function isTable(value: unknown): value is TableName {
  return typeof value === 'string' && (tableNames as readonly string[]).includes(value);
}

export function isDocument(value: unknown): value is Document {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

export function parseObject(text: string): Document {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    throw malformed('invalid JSON', error);
  }
  if (!isDocument(value)) throw malformed('a line that is no object');
  return value;
}

/** The error for something that a later version wrote. See `design/versions.md`. */
export class TooNewError extends ClusterError {
  /** Such as `the kind routes`. */
  readonly unknown: string;

  constructor(unknown: string) {
    super(
      'internal',
      `cannot read stored state: ${unknown} is unknown to this version, which is older than the cluster: upgrade tscluster on this host`,
    );
    this.unknown = unknown;
  }
}

export function malformed(what: string, cause?: unknown): ClusterError {
  return new ClusterError('internal', `cannot read stored state: ${what}`, { cause });
}
