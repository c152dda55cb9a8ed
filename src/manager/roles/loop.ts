/**
 * Brings nodes to the desired role of `node update --role`. A promotion only changes the role: the
 * node then renews its certificate and joins Raft by itself. A demotion removes the node from Raft
 * first, and waits while that would cost the quorum or the last copy of a pushed image. Members of
 * removed nodes are removed from Raft, too. Leader only.
 */
import { listAwaitedImages } from '../../images/last-copies.ts';
import type { Clock } from '../../lib/clock.ts';
import type { Log } from '../../lib/log.ts';
import type { NodeRole } from '../../model/spec.ts';
import { CommitLoop } from '../store/commit-loop.ts';
import type { LeaderLoop, Store } from '../store/port.ts';

/** What the loop needs of the Raft group. */
export interface Membership {
  readonly selfNodeId: string;
  members(): readonly { readonly nodeId: string }[];
  /**
   * Removes the node from the Raft group. Errors: `failed_precondition` when the quorum would be
   * lost.
   */
  remove(nodeId: string): Promise<void>;
  /** Transfers leadership. The new leader continues with the work. */
  handOver(): Promise<void>;
}

export interface RolesOptions {
  readonly store: Store;
  readonly membership: Membership;
  readonly clock: Clock;
  readonly log: Log;
}

const retryMs = 2_000;

export function createRoles(options: RolesOptions): LeaderLoop {
  return new Roles(options);
}

class Roles extends CommitLoop {
  readonly #options: RolesOptions;

  constructor(options: RolesOptions) {
    super({
      ...options,
      name: 'roles',
      doing: 'role change has to wait',
      retryMs,
      record: (events) => events.some((event) => event.table === 'node'),
      run: () => this.#reconcile(),
    });
    this.#options = options;
  }

  /**
   * Takes all due steps, and throws the first error at the end. So a step that must wait does not
   * delay the others, least of all a promotion that restores the quorum.
   */
  async #reconcile(): Promise<void> {
    const errors: unknown[] = [];
    const attempt = async (step: () => Promise<boolean>) => {
      try {
        return await step();
      } catch (error) {
        errors.push(error);
        return true;
      }
    };
    for (const step of this.#steps()) {
      if (this.isStopped || !(await attempt(step))) break;
    }
    if (errors.length > 0) throw errors[0];
  }

  /**
   * Lists the steps in their order: promotions, then demotions, then the removal of Raft members
   * that are no managers. This manager itself comes last. A step that returns false ends the run.
   */
  #steps(): readonly (() => Promise<boolean>)[] {
    const { store, membership } = this.#options;
    const members = new Set(membership.members().map((member) => member.nodeId));
    const changing = [...store.view.list('node')].filter((node) => node.spec.Role !== node.role);
    const isSelf = (id: string) => Number(id === membership.selfNodeId);
    const demoted = changing.filter((node) => node.spec.Role === 'worker').map((node) => node.id);
    const strays = [...members].filter((id) => !demoted.includes(id) && !this.#belongs(id));
    const leaving = [...demoted, ...strays].sort((one, other) => isSelf(one) - isSelf(other));
    return [
      ...changing.filter((node) => node.spec.Role === 'manager').map((node) => () => this.#setRole(node.id, 'manager')),
      ...leaving.map((id) => () => (demoted.includes(id) ? this.#demote(id, members.has(id)) : this.#takeOut(id))),
    ];
  }

  /**
   * Whether the node should be a Raft member. A node that was demoted while it joined can be a
   * member by mistake.
   */
  #belongs(nodeId: string): boolean {
    const node = this.#options.store.view.get('node', nodeId);
    return node !== undefined && (node.role === 'manager' || node.spec.Role === 'manager');
  }

  async #demote(nodeId: string, isMember: boolean): Promise<boolean> {
    const { store, membership, clock } = this.#options;
    const node = store.view.get('node', nodeId);
    if (node !== undefined && listAwaitedImages(store.view, node, membership.members()).length > 0) {
      this.wakeAt(clock.now() + retryMs);
      return true;
    }
    return isMember && !(await this.#takeOut(nodeId)) ? false : this.#setRole(nodeId, 'worker');
  }

  async #setRole(nodeId: string, role: NodeRole): Promise<boolean> {
    await this.#options.store.transact((tx) => {
      const current = tx.get('node', nodeId);
      if (current === undefined || current.spec.Role !== role) return;
      const { manager: _, ...rest } = current;
      const demoted = { ...rest, role, demotions: (current.demotions ?? 0) + 1 };
      tx.update('node', role === 'worker' ? demoted : { ...current, role });
    });
    return true;
  }

  /**
   * Removes the node from the Raft group. If the node is this manager, it transfers the leadership
   * instead and returns false, and the next leader continues.
   */
  async #takeOut(nodeId: string): Promise<boolean> {
    const { membership } = this.#options;
    if (nodeId === membership.selfNodeId) {
      await membership.handOver();
      return false;
    }
    await membership.remove(nodeId);
    return true;
  }
}
