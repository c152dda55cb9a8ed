import type { Clock } from '../../lib/clock.ts';
import { ClusterError } from '../../lib/errors.ts';
import { newId } from '../../lib/ids.ts';
import type { Random } from '../../lib/random.ts';
import type { ManagerMessage } from '../../model/assignment.ts';
import { type NodeReply, type NodeRequest, replyLimitMs } from '../../model/node-request.ts';

export interface NodeRequestsOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** False when the node has no session. */
  readonly send: (nodeId: string, message: ManagerMessage) => boolean;
}

interface Waiting {
  readonly nodeId: string;
  settle(reply: NodeReply | undefined): void;
}

const waitingMax = 1_000;

/** Requests to nodes that wait for a reply. */
export class NodeRequests {
  readonly #options: NodeRequestsOptions;
  readonly #waiting = new Map<string, Waiting>();

  constructor(options: NodeRequestsOptions) {
    this.#options = options;
  }

  /** Undefined: the node is not connected, or does not answer. Errors: `exhausted`. */
  ask(nodeId: string, request: NodeRequest): Promise<NodeReply | undefined> {
    const { clock, random, send } = this.#options;
    if (this.#waiting.size >= waitingMax) throw new ClusterError('exhausted', 'too many requests to nodes at a time');
    const id = newId(random);
    return new Promise((resolve) => {
      const cancel = clock.timer(replyLimitMs, () => this.#waiting.get(id)?.settle(undefined));
      const settle = (reply: NodeReply | undefined) => {
        cancel();
        this.#waiting.delete(id);
        resolve(reply);
      };
      this.#waiting.set(id, { nodeId, settle });
      if (!send(nodeId, { kind: 'request', id, request })) settle(undefined);
    });
  }

  replied(nodeId: string, id: string, reply: NodeReply): void {
    const waiting = this.#waiting.get(id);
    if (waiting?.nodeId === nodeId) waiting.settle(reply);
  }

  /** Abandons the pending requests to this node, or to all nodes. */
  ended(nodeId?: string): void {
    for (const waiting of [...this.#waiting.values()])
      if (nodeId === undefined || waiting.nodeId === nodeId) waiting.settle(undefined);
  }
}
