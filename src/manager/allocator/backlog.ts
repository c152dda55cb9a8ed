/**
 * The objects that the allocator has to decide on, and those that wait until something becomes free
 * or another object changes.
 */
import type { AddressPool } from './address-pool.ts';
import { type Decision, keyOf } from './decisions.ts';
import { Waiting } from './waiting.ts';

export type Kind = Decision['table'];

/** What a service or task can wait for. */
export const causes = {
  network: (id: string) => `network/${id}`,
  service: (id: string) => `service/${id}`,
  ports: 'ports/',
};

export class Backlog {
  /** Ids of the objects to decide on. */
  readonly #dirty: Readonly<Record<Kind, Set<string>>> = {
    network: new Set(),
    node: new Set(),
    service: new Set(),
    task: new Set(),
  };
  /** Networks and nodes whose allocation failed. */
  readonly #unserved: Readonly<Record<'network' | 'node', Set<string>>> = { network: new Set(), node: new Set() };
  readonly #waiting = new Waiting();
  /** Causes that changed since their waiters were last woken. */
  readonly #changed = new Set<string>();
  /** The causes of those networks whose waiters were woken in this round. */
  readonly #woken = new Set<string>();

  get hasWork(): boolean {
    return this.#changed.size > 0 || Object.values(this.#dirty).some((ids) => ids.size > 0);
  }

  get hasWaiters(): boolean {
    return this.#waiting.size > 0;
  }

  add(table: Kind, id: string): void {
    this.#dirty[table].add(id);
  }

  /** Forgets an object that is deleted or fully allocated. */
  remove(table: Kind, id: string): void {
    this.#dirty[table].delete(id);
    if (table === 'network' || table === 'node') this.#unserved[table].delete(id);
    else this.#waiting.remove(keyOf({ table, id }));
  }

  /** Removes and returns the objects to decide on, one after the other. */
  *take(table: Kind): Generator<string, void> {
    for (const id of this.#dirty[table]) {
      this.#dirty[table].delete(id);
      yield id;
    }
  }

  /** Parks a network or node whose allocation failed until the next `retry`. */
  addUnserved(table: 'network' | 'node', id: string): void {
    this.#unserved[table].add(id);
  }

  isUnserved(table: 'network' | 'node', id: string): boolean {
    return this.#unserved[table].has(id);
  }

  hasUnserved(table: 'network' | 'node'): boolean {
    return this.#unserved[table].size > 0;
  }

  /** Requeues the parked networks or nodes. */
  retry(table: 'network' | 'node'): void {
    for (const id of this.#unserved[table]) this.add(table, id);
    this.#unserved[table].clear();
  }

  /** Makes the service or task wait until `cause` changes. */
  wait(table: 'service' | 'task', id: string, cause: string): void {
    this.#waiting.add(keyOf({ table, id }), cause);
  }

  /** Marks the cause as changed, so that the next `wake` requeues its waiters. */
  change(cause: string): void {
    this.#changed.add(cause);
  }

  /** Moves the waiters of all changed causes to the front of the queue. */
  wake(addresses: AddressPool): void {
    const changed = [...this.#changed];
    this.#changed.clear();
    for (const cause of changed) this.#wakeWaiters(cause, addresses);
  }

  /**
   * Prepares to wake more waiters on networks that still have free addresses, which happens when
   * the woken waiters have failed for another reason.
   */
  wakeNext(addresses: AddressPool): void {
    for (const cause of this.#woken) {
      const isLeft = (addresses.free(parseCause(cause).id) ?? 0) > 0;
      if (isLeft && this.#waiting.first(cause, 1).length > 0) this.#changed.add(cause);
    }
    this.#woken.clear();
  }

  #wakeWaiters(cause: string, addresses: AddressPool): void {
    const { kind, id } = parseCause(cause);
    if (kind === 'network') this.#woken.add(cause);
    // Wake only one waiter per free address: thousands may be waiting.
    const limit = kind === 'network' ? addresses.free(id) : undefined;
    const woken = this.#waiting.first(cause, limit ?? Number.POSITIVE_INFINITY);
    for (const table of ['service', 'task'] as const) {
      const ids = woken
        .filter((waiter) => waiter.startsWith(`${table}/`))
        .map((waiter) => waiter.slice(table.length + 1));
      if (ids.length > 0) this.#addFirst(table, ids);
    }
  }

  #addFirst(table: Kind, ids: readonly string[]): void {
    const dirty = this.#dirty[table];
    const others = [...dirty];
    dirty.clear();
    for (const id of [...ids, ...others]) dirty.add(id);
  }
}

function parseCause(cause: string): { readonly kind: string; readonly id: string } {
  const at = cause.indexOf('/');
  return { kind: cause.slice(0, at), id: cause.slice(at + 1) };
}
