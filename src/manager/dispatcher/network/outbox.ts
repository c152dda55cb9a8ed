import { type Pace, stepsPerTurn } from '../../../lib/pace.ts';
import type { NetworkSet } from '../../../model/networks/network.ts';
import type { Push } from './feed.ts';

/**
 * The most messages that wait for one node. A node with more gets them at once, however long that
 * turn of the event loop becomes.
 */
export const waitingSetsMax = 64;
/** Encoding this many records costs about one step of a loop. */
const recordsPerStep = 10;

/**
 * Spreads the messages of a push over turns of the event loop, and keeps each node's messages in
 * order. The tasks of a published service concern every node, and encoding them for thousands of
 * nodes takes a second.
 */
export class Outbox {
  readonly #send: (nodeId: string, set: NetworkSet) => void;
  readonly #waiting = new Map<string, readonly NetworkSet[]>();

  constructor(send: (nodeId: string, set: NetworkSet) => void) {
    this.#send = send;
  }

  /** Sends as many of the messages as fit into one turn. The others wait for a flush. */
  post(messages: Push['messages']): void {
    let steps = 0;
    for (const { nodeId, sets } of messages) {
      const waiting = this.#waiting.get(nodeId)?.concat(sets) ?? sets;
      this.#waiting.set(nodeId, waiting);
      if (steps < stepsPerTurn || waiting.length > waitingSetsMax) steps += this.flush(nodeId);
    }
  }

  /** Sends all that waits for the node, and returns the steps that this took. */
  flush(nodeId: string): number {
    const sets = this.#waiting.get(nodeId) ?? [];
    this.#waiting.delete(nodeId);
    for (const set of sets) this.#send(nodeId, set);
    return sets.reduce((steps, set) => steps + countSteps(set), 0);
  }

  /** Flushes each node for which something waits now. */
  async flushAll(pace: Pace): Promise<void> {
    const nodeIds = [...this.#waiting.keys()];
    for (const nodeId of nodeIds) if (pace.spend(this.flush(nodeId))) await pace.pause();
  }

  get isEmpty(): boolean {
    return this.#waiting.size === 0;
  }

  /**
   * Drops the messages that wait for a session that has ended. The node's next session begins with
   * a full set.
   */
  forget(nodeId: string): void {
    this.#waiting.delete(nodeId);
  }
}

function countSteps({ peers, tasks, removedTasks, services, sites = [] }: NetworkSet): number {
  return 1 + (peers.length + tasks.length + removedTasks.length + services.length + sites.length) / recordsPerStep;
}
