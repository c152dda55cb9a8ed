/**
 * How the releases 9e4b1e2 and 3f7fa91 ask a node for logs, volumes and images: the leader asks in
 * the node's session, and other managers get logs from the leader. This file has both ends of both
 * exchanges.
 */

import { setMaxListeners } from 'node:events';
import type { Clock } from '../lib/clock.ts';
import { ClusterError, messageOf } from '../lib/errors.ts';
import { newId } from '../lib/ids.ts';
import { Listeners } from '../lib/listeners.ts';
import type { Random } from '../lib/random.ts';
import { Signal } from '../lib/signal.ts';
import type { Duplex } from '../lib/stream.ts';
import type { LogsAsk, LogsMessage, LogsRequest } from '../model/log-read.ts';
import {
  answerRead,
  type LogChannel,
  type LogPart,
  type LogRead,
  sendInBatches,
  type TaskLogs,
} from '../model/log-read.ts';
import type { AgentMessage, LogLine, ManagerMessage } from '../model/messages/assignment.ts';
import type { NodeReply, NodeRequest } from '../model/messages/node-request.ts';
import { nodeLogStreamsMax } from '../model/messages/node-stream.ts';
import type { Node } from '../model/objects.ts';
import type { ClusterView } from '../model/view.ts';
import { delegate } from './messages.ts';

/**
 * How many messages with log lines may be unread: for one read in a session, and between managers.
 */
const sessionWindow = 16;
const managersWindow = 8;

function lacksStreams(node: Node | undefined): boolean {
  return node?.description !== undefined && node.description.streams !== true && node.status.state !== 'down';
}

export function logsPassLeader(view: ClusterView): boolean {
  return [...view.list('node')].some(lacksStreams);
}

type Session = Duplex<ManagerMessage, AgentMessage>;

/**
 * The leader's sessions with agents of those earlier releases. For any other node, `request` and
 * `openLogs` return undefined.
 */
export class ReleasedAgents {
  readonly #view: ClusterView;
  readonly #random: Random;
  readonly #leads: () => boolean;
  /** The sessions by node id. When a session ends, its listeners are called without a message. */
  readonly #sessions = new Map<string, { stream: Session; heard: Listeners<[message?: AgentMessage]> }>();

  constructor(view: ClusterView, random: Random, leads: () => boolean) {
    this.#random = random;
    this.#view = view;
    this.#leads = leads;
  }

  /**
   * Wraps a session in order to listen in on it. The dispatcher gets the wrapper in place of the
   * session.
   */
  watch(nodeId: string, stream: Session): Session {
    const heard = new Listeners<[message?: AgentMessage]>();
    let isOld = false;
    return {
      ...delegate(stream),
      send: (message) => {
        if (isOld && message.kind === 'welcome') this.#sessions.set(nodeId, { stream, heard });
        return stream.send(message);
      },
      onMessage: (handle) =>
        stream.onMessage((message) => {
          if (message.kind === 'hello') isOld = message.description.streams !== true;
          if (isOld) heard.emit(message);
          handle(message);
        }),
      onClose: (handle) =>
        stream.onClose((error) => {
          if (this.#sessions.get(nodeId)?.stream === stream) this.#sessions.delete(nodeId);
          heard.emit();
          handle(error);
        }),
    };
  }

  request(nodeId: string, request: NodeRequest, done: AbortSignal): Promise<NodeReply | undefined> | undefined {
    const session = this.#sessions.get(nodeId);
    if (session === undefined) return undefined;
    return new Promise((resolve) => {
      const id = newId(this.#random);
      const stop = session.heard.add((message) => {
        if (message === undefined || (message.kind === 'reply' && message.id === id)) resolve(message?.reply);
      });
      done.addEventListener('abort', stop);
      session.stream.send({ kind: 'request', id, request });
    });
  }

  openLogs(nodeId: string): LogChannel | undefined {
    const session = this.#sessions.get(nodeId);
    if (session === undefined) {
      if (this.#leads() || !lacksStreams(this.#view.get('node', nodeId))) return undefined;
      const why = `only the leader can read from node ${nodeId} until that is upgraded`;
      throw new ClusterError('unimplemented', `log stream closed: ${why}. Ask again`);
    }
    const { stream, heard } = session;
    const ids = new Set<string>();
    const inbox = new Inbox<LogPart>(() => ids.size * (sessionWindow + 1));
    const stop = heard.add((message) => {
      if (message === undefined) return inbox.end();
      if ((message.kind !== 'log' && message.kind !== 'logEnd') || !ids.has(message.subscription)) return;
      const id = message.subscription;
      inbox.add(message.kind === 'log' ? { id, lines: message.lines } : { id, lines: [], end: message.error });
    });
    return {
      ask(reads) {
        for (const { id, ...read } of reads) {
          ids.add(id);
          stream.send({ kind: 'logOpen', subscription: id, ...read });
        }
      },
      async *parts() {
        for await (const part of inbox.all()) {
          yield part;
          if (part.end === undefined) stream.send({ kind: 'logAck', subscription: part.id, messages: 1 });
          else ids.delete(part.id);
        }
      },
      close() {
        stop();
        inbox.end();
        for (const subscription of ids) stream.send({ kind: 'logClose', subscription });
        ids.clear();
      },
    };
  }
}

interface AgentParts {
  readonly executor: TaskLogs;
  readonly clock: Clock;
  readonly reply: (request: NodeRequest) => Promise<NodeReply>;
  readonly send: (message: AgentMessage) => boolean;
}

/** An agent's answers to a leader of those earlier releases. */
export class SessionAnswers {
  readonly #agent: AgentParts;
  readonly #reads = new Map<string, Credit>();

  constructor(agent: AgentParts) {
    this.#agent = agent;
  }

  get reads(): number {
    return this.#reads.size;
  }

  receive(message: Extract<ManagerMessage, { kind: 'request' | `log${string}` }>): void {
    const { reply: replyTo, send } = this.#agent;
    if (message.kind === 'request')
      return void replyTo(message.request).then((reply) => send({ kind: 'reply', id: message.id, reply }));
    const id = message.subscription;
    const credit = this.#reads.get(id);
    if (message.kind === 'logAck') credit?.add(message.messages);
    else if (message.kind === 'logClose') this.#close(id);
    else if (this.#reads.size >= nodeLogStreamsMax)
      send({ kind: 'logEnd', subscription: id, error: 'too many log requests on the node' });
    else if (credit === undefined) void this.#answer({ ...message, id });
  }

  closeAll(): void {
    for (const id of this.#reads.keys()) this.#close(id);
  }

  #close(id: string): void {
    this.#reads.get(id)?.stop.abort();
    this.#reads.delete(id);
  }

  async #answer(read: LogRead): Promise<void> {
    const { executor, clock, send } = this.#agent;
    const credit = new Credit();
    const { signal } = credit.stop;
    setMaxListeners(0, signal); // one listener for each task
    credit.add(sessionWindow);
    this.#reads.set(read.id, credit);
    const sendPart = ({ id: subscription, lines, end: error }: LogPart) =>
      credit.spend(() =>
        send(error === undefined ? { kind: 'log', subscription, lines } : { kind: 'logEnd', subscription, error }),
      );
    await answerRead(executor, read, { clock, signal, send: sendPart });
    if (!signal.aborted) this.#close(read.id);
  }
}

/** Reads logs from the leader. Ends with the leader's error, if there is one. */
export async function* readLogs(
  stream: Duplex<LogsAsk, LogsMessage>,
  request: Omit<LogsRequest, 'window'>,
  signal: AbortSignal,
): AsyncIterable<readonly LogLine[]> {
  const inbox = new Inbox<readonly LogLine[]>(() => managersWindow);
  stream.onMessage((message) => {
    if (message.kind === 'lines') inbox.add(message.lines);
    else inbox.end(message.error === '' ? undefined : new ClusterError('unavailable', message.error));
  });
  stream.onClose((error) => inbox.end(error));
  stream.send({ ...request, window: managersWindow });
  try {
    for await (const lines of inbox.all(signal)) {
      if (!signal.aborted) yield lines;
      stream.send({ kind: 'taken', messages: 1 });
    }
  } finally {
    stream.close();
  }
}

/**
 * Serves logs on the leader: takes one request, then sends lines until they end or the other end
 * goes away.
 */
export function serveLogs(
  stream: Duplex<LogsMessage, LogsAsk>,
  clock: Clock,
  open: (request: LogsRequest, signal: AbortSignal) => AsyncIterable<readonly LogLine[]>,
): void {
  const credit = new Credit();
  const { signal } = credit.stop;
  const send = (lines: readonly LogLine[]) => credit.spend(() => stream.send({ kind: 'lines', lines }));
  let isAsked = false;
  stream.onClose(() => credit.stop.abort());
  stream.onMessage((message) => {
    if ('kind' in message) return credit.add(message.messages);
    if (isAsked) return;
    isAsked = true;
    credit.add(Math.min(message.window, managersWindow));
    void sendInBatches([() => open(message, signal)], { clock, signal, send }).then((errors) => {
      stream.send({ kind: 'end', error: errors.map(messageOf).join() });
      stream.close();
    });
  });
}

/** The messages that a sender may still send. */
class Credit {
  readonly stop = new AbortController();
  readonly #added = new Signal();
  #count = 0;

  add(count: number): void {
    this.#count = Math.min(this.#count + count, sessionWindow);
    this.#added.notify();
  }

  async spend(send: () => void): Promise<void> {
    const { signal } = this.stop;
    while (this.#count <= 0 && !signal.aborted) await this.#added.next(signal);
    this.#count -= 1;
    if (!signal.aborted) send();
  }
}

/** The messages that a reader has not taken yet. */
class Inbox<T> {
  readonly #limit: () => number;
  readonly #waiting: T[] = [];
  readonly #changed = new Signal();
  #end: { readonly error: Error | undefined } | undefined;

  constructor(limit: () => number) {
    this.#limit = limit;
  }

  add(item: T): void {
    if (this.#waiting.length >= this.#limit())
      this.end(new ClusterError('exhausted', 'log stream closed: the other end sends more than was asked for'));
    if (this.#end === undefined) this.#waiting.push(item);
    this.#changed.notify();
  }

  end(error?: Error): void {
    this.#end ??= { error };
    this.#changed.notify();
  }

  async *all(signal?: AbortSignal): AsyncIterable<T> {
    while (signal?.aborted !== true) {
      const item = this.#waiting.shift();
      if (item !== undefined) yield item;
      else if (this.#end === undefined) await this.#changed.next(signal);
      else if (this.#end.error === undefined) return;
      else throw this.#end.error;
    }
  }
}
