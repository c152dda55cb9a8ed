/**
 * Finds the transaction that would leave a service with a removed network, secret or config.
 *
 * A removal reads the services, and a service's write reads the objects that it names, but the two
 * write no common object. While both wait for their commit, neither sees the other, and no version
 * check refuses either. The leader checks for this before it proposes: a check at apply time would
 * make replicas of different releases disagree.
 */
import { networksOf } from '../../model/networks/network.ts';
import type { TableName } from '../../model/objects.ts';
import type { Change } from '../../model/view.ts';
import { configsOf, secretsOf } from './state.ts';

const referencedTables: ReadonlySet<TableName> = new Set(['network', 'secret', 'config']);

export class PendingReferences {
  /** By an object's id, the number of the last proposal that removes it. */
  readonly #removed = new Map<string, number>();
  /** By an object's id, the number of the last proposal with a service that names it. */
  readonly #used = new Map<string, number>();
  #proposals = 0;

  /**
   * Whether these changes use an object that a pending proposal removes, or remove an object that a
   * pending proposal uses.
   */
  conflictsWith(changes: readonly Change[]): boolean {
    return (
      changes.flatMap(listUsed).some((id) => this.#removed.has(id)) ||
      changes.flatMap(listRemoved).some((id) => this.#used.has(id))
    );
  }

  /** Records a proposal, and returns its number. */
  add(changes: readonly Change[]): number {
    this.#proposals += 1;
    for (const id of changes.flatMap(listUsed)) this.#used.set(id, this.#proposals);
    for (const id of changes.flatMap(listRemoved)) this.#removed.set(id, this.#proposals);
    return this.#proposals;
  }

  /**
   * Forgets a proposal whose entry is applied or refused, and all proposals before it. A proposal
   * that has timed out stays until then, because it may still commit.
   */
  settle(proposal: number): void {
    for (const pending of [this.#used, this.#removed])
      for (const [id, last] of pending) if (last <= proposal) pending.delete(id);
  }
}

function listUsed({ table, object }: Change): readonly string[] {
  if (table !== 'service' || object === undefined) return [];
  return [...networksOf(object.spec.TaskTemplate), ...secretsOf(object), ...configsOf(object)];
}

function listRemoved({ table, action, id }: Change): readonly string[] {
  return action === 'remove' && referencedTables.has(table) ? [id] : [];
}
