/** Which group of volumes a run tries next, and which get a second try. Pure. */

import type { Node } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { formGroupToSave } from '../../volumes/backups/backups.ts';
import { orderGroupsToSave, type SaveGroup } from '../../volumes/backups/stack-backups.ts';

/** Why a later try may succeed. */
export interface Obstacle {
  readonly kind: 'away' | 'busy';
  /** The node had got the request, so its tasks may have been paused. */
  readonly wasAsked: boolean;
}

interface Postponed {
  readonly dueAt: number;
  readonly requests: number;
}

type DueGroup = SaveGroup & { readonly dueAt: number };

export const patienceMs = 10 * 60_000;
const lookAgainMs = 5_000;
/**
 * The first gap before a node is asked again; the gap doubles each time. Only a request can tell
 * whether a node's export has ended.
 */
const askAgainMs = 5_000;

/** Hands out the groups of volumes that one run saves. All times in this class are monotonic. */
export class SaveQueue {
  readonly #awayPatienceMs: number;
  /** Each copy that has had its first try, by node and name. */
  readonly #tried = new Set<string>();
  readonly #postponed = new Map<string, Postponed>();
  /** The copies that are left of this round, in their order. */
  readonly #round = new Map<string, { readonly nodeId: string; readonly volume: string }>();
  /** When the second tries began. The patience of all groups counts from this moment. */
  #waitingSince: number | undefined;

  constructor(awayPatienceMs: number) {
    this.#awayPatienceMs = awayPatienceMs;
  }

  /**
   * Returns the group to try next and the time of the try, or undefined if no group is left. The
   * group is formed anew each time, since a volume may have joined it. Only between two rounds are
   * all nodes searched, which finds a volume that has moved to a node whose volumes were already
   * saved.
   */
  next(view: ClusterView, now: number): DueGroup | undefined {
    for (const [key, { nodeId, volume }] of this.#round) {
      const node = view.get('node', nodeId);
      const due = node && this.#findDue({ node, names: formGroupToSave(view, node, volume) }, now);
      if (due !== undefined) return due;
      this.#round.delete(key);
    }
    return this.#beginRound(view, now);
  }

  /**
   * Begins a round with the groups that have had no try, or else with the postponed groups that are
   * due soon. Returns the first group.
   */
  #beginRound(view: ClusterView, now: number): DueGroup | undefined {
    const left = orderGroupsToSave(view).flatMap((group) => this.#findDue(group, now) ?? []);
    const untried = left.filter((group) => this.#isUntried(group));
    if (untried.length === 0 && left.length > 0) this.#waitingSince ??= now;
    const ordered = untried.length > 0 ? untried : left.sort((one, other) => one.dueAt - other.dueAt);
    // The round takes the groups that are due within `lookAgainMs`. A group that is postponed from
    // now on is due after them.
    for (const { node, names } of ordered.filter(({ dueAt }) => dueAt <= now + lookAgainMs))
      for (const volume of names) this.#round.set(toKey(node, volume), { nodeId: node.id, volume });
    return ordered[0];
  }

  /** Returns the group with the time of its next try. Undefined: the group needs no further try. */
  #findDue(group: SaveGroup, now: number): DueGroup | undefined {
    if (this.#isUntried(group)) return { ...group, dueAt: now };
    const times = listKeys(group).flatMap((key) => this.#postponed.get(key)?.dueAt ?? []);
    return times.length === 0 ? undefined : { ...group, dueAt: Math.min(...times) };
  }

  #isUntried(group: SaveGroup): boolean {
    return listKeys(group).some((key) => !this.#tried.has(key));
  }

  /**
   * Notes that the group needs no further try. The volumes in `gone` were no longer on the group's
   * node, and get another try if they come back.
   */
  end(group: SaveGroup, gone: readonly string[] = []): void {
    for (const key of listKeys(group)) {
      this.#tried.add(key);
      this.#postponed.delete(key);
      this.#round.delete(key);
    }
    for (const key of listKeys({ ...group, names: gone })) this.#tried.delete(key);
  }

  /** Schedules another try of the group. Returns false if the group has had its last try. */
  postpone(group: SaveGroup, { kind, wasAsked }: Obstacle, now: number): boolean {
    const keys = listKeys(group);
    const requests = Math.max(...keys.map((key) => this.#postponed.get(key)?.requests ?? 0)) + (wasAsked ? 1 : 0);
    const endsAt = (this.#waitingSince ?? now) + (kind === 'away' ? this.#awayPatienceMs : patienceMs);
    this.end(group);
    // A connection that breaks each time must not pause a database again and again.
    if (now >= endsAt || (kind === 'away' && wasAsked && requests > 1)) return false;
    const dueAt = Math.min(endsAt, now + (wasAsked ? askAgainMs * 2 ** (requests - 1) : lookAgainMs));
    for (const key of keys) this.#postponed.set(key, { dueAt, requests });
    return true;
  }
}

function listKeys({ node, names }: SaveGroup): readonly string[] {
  return names.map((name) => toKey(node, name));
}

function toKey({ id }: Node, volume: string): string {
  return `${id} ${volume}`;
}
