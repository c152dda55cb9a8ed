/**
 * Streams between this manager and nodes, see `model/node-stream.ts`. Any manager can open them,
 * and they survive leader changes.
 */
import { ByteStream, type Frame } from '../lib/byte-stream.ts';
import { type Clock, deadline } from '../lib/clock.ts';
import { deferred } from '../lib/deferred.ts';
import { ClusterError } from '../lib/errors.ts';
import { newId } from '../lib/ids.ts';
import type { Random } from '../lib/random.ts';
import type { Duplex } from '../lib/stream.ts';
import type { FromNode, NodeStream, ToNode } from '../model/node-stream.ts';
import type { ClusterView } from '../model/view.ts';
import type { Identity } from '../rpc/port.ts';
import { hostnameOf } from '../tasks/name.ts';

export interface NodeStreamsOptions {
  readonly view: ClusterView;
  readonly clock: Clock;
  readonly random: Random;
  /** Lets the leader ask the node for a stream. False: the node has no session. */
  readonly ask: (nodeId: string, streamId: string) => Promise<boolean>;
}

interface Expected {
  readonly nodeId: string;
  arrived(stream: NodeStream, refusal: string | undefined): void;
}

/** The most streams, open or expected, that one manager has. */
const streamsMax = 512;
/** Timeout for a node to open a stream, and for the stream's hello. */
const answerLimitMs = 5_000;

export class NodeStreams {
  readonly #options: NodeStreamsOptions;
  readonly #expected = new Map<string, Expected>();
  readonly #open = new Set<NodeStream>();

  constructor(options: NodeStreamsOptions) {
    this.#options = options;
  }

  async open(nodeId: string): Promise<NodeStream> {
    const { clock, random, ask } = this.#options;
    if (this.#open.size + this.#expected.size >= streamsMax)
      throw new ClusterError('exhausted', `this manager has ${streamsMax} streams to nodes: end some first`);
    const streamId = newId(random);
    const arrival = deferred<NodeStream>();
    this.#expected.set(streamId, {
      nodeId,
      arrived: (stream, refusal) => {
        if (refusal === undefined) return arrival.resolve(stream);
        stream.close();
        arrival.reject(new ClusterError('exhausted', refusal));
      },
    });
    try {
      if (!(await ask(nodeId, streamId))) throw this.#silence(nodeId);
      return await deadline(clock, answerLimitMs, arrival.promise, () => this.#silence(nodeId));
    } finally {
      this.#expected.delete(streamId);
    }
  }

  /** Matches a stream that a node opened with the request that is waiting for it. */
  accept(duplex: Duplex<Frame<ToNode>, Frame<FromNode>>, caller: Identity): void {
    const stream: NodeStream = new ByteStream(duplex);
    this.#open.add(stream);
    stream.ended.addEventListener('abort', () => this.#open.delete(stream));
    this.#identify(stream, caller).catch((error: unknown) => stream.close(error));
  }

  async #identify(stream: NodeStream, { nodeId }: Identity): Promise<void> {
    const late = () => new ClusterError('deadline', 'no hello on the stream');
    const { value: hello } = await deadline(this.#options.clock, answerLimitMs, stream.messages().next(), late);
    const expected = hello?.kind === 'hello' ? this.#expected.get(hello.id) : undefined;
    if (hello?.kind !== 'hello' || expected?.nodeId !== nodeId)
      throw new ClusterError('not_found', 'no request waits for this stream');
    this.#expected.delete(hello.id);
    expected.arrived(stream, hello.refusal);
  }

  close(): void {
    for (const stream of [...this.#open]) stream.close(new ClusterError('unavailable', 'this manager stops'));
  }

  #silence(nodeId: string): ClusterError {
    const node = this.#options.view.get('node', nodeId);
    return new ClusterError('deadline', `node ${node === undefined ? nodeId : hostnameOf(node)} does not answer`);
  }
}
