/**
 * Applies one entry to the state, whole or not at all. Every replica decides the same: the decision
 * depends only on the entry and on the state that earlier entries made. Makes no ids, times or
 * random draws.
 */
import { assert } from '../../lib/assert.ts';
import type { Meta, TableName, Task } from '../../model/objects.ts';
import type { Change, ChangeEvent } from '../../model/view.ts';
import type { DecodedChange, DecodedEntry, Document } from './codec.ts';
import { deepFreeze } from './freeze.ts';
import type { Row, State } from './state.ts';
import { uniqueKey } from './state.ts';

/**
 * Applies a log entry to the state, and returns its events. Undefined: the entry was refused for a
 * stale version or a name in use, and nothing changed.
 */
export function applyEntry(state: State, version: number, entry: DecodedEntry): readonly ChangeEvent[] | undefined {
  assert(version > state.version, `entry ${version} would apply after entry ${state.version}: replicas would differ`);
  const rows = entry.changes.map(({ table, id }) => state.get(table, id));
  if (!versionsMatch(state, entry.changes, rows)) return undefined;
  const stamp = { version, now: entry.now };
  const events = entry.changes.map((change, at) => outcome(rows[at], change, stamp));
  if (!namesAreUnique(state, events)) return undefined;
  for (const { table, before, after } of events) {
    if (after !== undefined) state.put(table, after);
    else if (before !== undefined) state.remove(table, before.id);
  }
  state.version = version;
  return events;
}

/** Converts in-memory changes to the decoded form, without encoding them. */
export function asDecoded(changes: readonly Change[]): readonly DecodedChange[] {
  return changes.map(({ table, action, id, expected, newest, object }) => {
    if (action === 'remove') return { action, table, id, expected };
    const guard = newest === undefined ? {} : { newest };
    return { action, table, id, expected, ...guard, object: { ...(object as unknown as Document) } };
  });
}

/**
 * Whether every change finds the version that it expects. `rows` has the current object for each of
 * `changes`.
 */
function versionsMatch(state: State, changes: readonly DecodedChange[], rows: readonly (Row | undefined)[]): boolean {
  const seen = new Map<TableName, Set<string>>();
  for (const [at, change] of changes.entries()) {
    const { table, id, action, expected } = change;
    const version = rows[at]?.meta.version;
    if (action === 'create' ? version !== undefined : version !== expected) return false;
    if (change.action === 'create' && change.newest !== undefined) {
      // The creation is refused if the slot has got another task since this task was decided on.
      if (state.newestAt(change.object as unknown as Task) !== change.newest) return false;
    }
    const ids = seen.get(table) ?? new Set();
    // With two changes of one object in an entry, the decision would depend on their order.
    if (ids.has(id)) return false;
    seen.set(table, ids.add(id));
  }
  return true;
}

function namesAreUnique(state: State, events: readonly ChangeEvent[]): boolean {
  const released = new Set<string>();
  const claims: { table: TableName; key: string }[] = [];
  for (const { table, before, after } of events) {
    const from = before === undefined ? undefined : uniqueKey(table, before);
    const to = after === undefined ? undefined : uniqueKey(table, after);
    if (from === to) continue;
    if (from !== undefined) released.add(`${table}/${from}`);
    if (to !== undefined) claims.push({ table, key: to });
  }
  const taken = new Set<string>();
  for (const { table, key } of claims) {
    const name = `${table}/${key}`;
    if (taken.has(name) || (state.owner(table, key) !== undefined && !released.has(name))) return false;
    taken.add(name);
  }
  return true;
}

interface Stamp {
  readonly version: number;
  readonly now: number;
}

function outcome(before: Row | undefined, change: DecodedChange, { version, now }: Stamp): ChangeEvent {
  const { table } = change;
  if (change.action === 'remove') return { table, before } as ChangeEvent;
  const createdAt = before?.meta.createdAt ?? now;
  const after = build(before, change, { version, createdAt, updatedAt: now });
  return (before === undefined ? { table, after } : { table, before, after }) as ChangeEvent;
}

function build(before: Row | undefined, change: Exclude<DecodedChange, { action: 'remove' }>, meta: Meta): Row {
  let next: Document;
  if (change.action === 'patch') {
    next = { ...before, ...change.object };
    if (change.dropped.length > 0) {
      next = Object.fromEntries(Object.entries(next).filter(([key]) => !change.dropped.includes(key)));
    }
  } else {
    // Nobody else has the object that the decoder made, so it needs no copy.
    next = change.object;
  }
  next['id'] = change.id;
  const keepsSpec = before !== undefined && specTables.has(change.table) && next['spec'] === specOf(before);
  next['meta'] = keepsSpec ? { ...meta, specIndex: before.meta.specIndex ?? before.meta.version } : meta;
  return deepFreeze(next) as unknown as Row;
}

/** Tables whose objects have a user-written spec and system-written state. */
const specTables: ReadonlySet<TableName> = new Set(['cluster', 'node', 'service']);

function specOf(row: Row): unknown {
  return (row as Row & { readonly spec?: unknown }).spec;
}
