/** Which group of volumes a run tries next, and which get a second try. Pure. */

import type { ClusterView } from '../../model/view.ts';
import { orderGroupsToSave, type SaveGroup } from '../../volumes/stack-backups.ts';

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

export const patienceMs = 10 * 60_000;
const lookAgainMs = 5_000;
/** Only a request tells whether a node's export has ended. The gap doubles each time. */
const askAgainMs = 5_000;

/** Hands out the groups of one run. Its times are monotonic. */
export class SaveQueue {
  readonly #awayPatienceMs: number;
  /** Each copy that has had its first try, by node and name. */
  readonly #tried = new Set<string>();
  readonly #postponed = new Map<string, Postponed>();
  /** When the first group got its second try. All share the patience from there. */
  #waitingSince: number | undefined;

  constructor(awayPatienceMs: number) {
    this.#awayPatienceMs = awayPatienceMs;
  }

  /**
   * Returns the group to try next, and when, or undefined if none is left. Groups are formed anew
   * each time: a volume may move to a node that is done, or join a group.
   */
  next(view: ClusterView, now: number): (SaveGroup & { readonly dueAt: number }) | undefined {
    const waiting: (SaveGroup & { readonly dueAt: number })[] = [];
    for (const { node, names } of orderGroupsToSave(view)) {
      const keys = listKeys({ node, names });
      if (keys.some((key) => !this.#tried.has(key))) return { node, names, dueAt: now };
      const times = keys.flatMap((key) => this.#postponed.get(key)?.dueAt ?? []);
      if (times.length > 0) waiting.push({ node, names, dueAt: Math.min(...times) });
    }
    if (waiting.length > 0) this.#waitingSince ??= now;
    return waiting.sort((one, other) => one.dueAt - other.dueAt)[0];
  }

  /**
   * Notes that the group needs no further try. The names in `gone` were no longer on its node, and
   * get another if they come back.
   */
  end(group: SaveGroup, gone: readonly string[] = []): void {
    for (const key of listKeys(group)) {
      this.#tried.add(key);
      this.#postponed.delete(key);
    }
    for (const key of listKeys({ ...group, names: gone })) this.#tried.delete(key);
  }

  /** Schedules another try of the group. Returns false if it has had its last. */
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
  return names.map((name) => `${node.id} ${name}`);
}
