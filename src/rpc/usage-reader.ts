/**
 * Asks nodes for their usage. A stream stays open for a while after an answer: clients ask every
 * ten seconds, and each new stream costs a TLS handshake.
 */
import { type Cancel, type Clock, deadline } from '../lib/clock.ts';
import { ClusterError } from '../lib/errors.ts';
import { Semaphore } from '../lib/semaphore.ts';
import type { NodeStream } from '../model/messages/node-stream.ts';
import type { NodeUsage, UsageQuery } from '../model/messages/usage.ts';
import type { Node } from '../model/objects.ts';
import { hostnameOf } from '../tasks/name.ts';

/**
 * The most nodes that are asked at a time. Together with `idleMax`, this leaves 128 of the
 * manager's streams to `exec` and others.
 */
const askedMax = 64;
const idleMax = 320;
const idleMs = 30_000;
const answerLimitMs = 3_000;

export class UsageReader {
  readonly #clock: Clock;
  readonly #open: (nodeId: string) => Promise<NodeStream>;
  readonly #asked = new Semaphore(askedMax);
  /** The idle streams, by node id. */
  readonly #idle = new Map<string, { readonly stream: NodeStream; readonly forget: Cancel }>();

  constructor(clock: Clock, open: (nodeId: string) => Promise<NodeStream>) {
    this.#clock = clock;
    this.#open = open;
  }

  /**
   * Asks a node for its usage. Errors: `unavailable` for a node that is down, `deadline` for a
   * silent one, and the node's own errors.
   */
  async read(node: Node, query: UsageQuery): Promise<NodeUsage> {
    if (node.status.state === 'down') throw new ClusterError('unavailable', `node ${hostnameOf(node)} is down`);
    return this.#asked.run(() => this.#ask(node, query));
  }

  async #ask(node: Node, query: UsageQuery): Promise<NodeUsage> {
    const idle = this.#idle.get(node.id);
    idle?.forget();
    const stream = idle?.stream ?? (await this.#open(node.id));
    const silent = () => new ClusterError('deadline', `node ${hostnameOf(node)} does not answer`);
    try {
      stream.send({ kind: 'queryRates', query });
      const { value: answer } = await deadline(this.#clock, answerLimitMs, stream.messages().next(), silent);
      if (answer?.kind !== 'rates') throw new ClusterError('internal', 'the node did not answer with rates');
      this.#keep(node.id, stream);
      return answer.usage;
    } catch (error) {
      stream.close();
      throw error;
    }
  }

  #keep(nodeId: string, stream: NodeStream): void {
    if (stream.ended.aborted || this.#idle.has(nodeId) || this.#idle.size >= idleMax) return stream.close();
    const cancel = this.#clock.timer(idleMs, () => stream.close());
    const forget = () => {
      cancel();
      stream.ended.removeEventListener('abort', forget);
      this.#idle.delete(nodeId);
    };
    stream.ended.addEventListener('abort', forget);
    this.#idle.set(nodeId, { stream, forget });
  }
}
