/**
 * Log lines between managers: the leader reads them from the agents, and the manager that a client
 * asked forwards them. The leader sends a window of messages, then waits until the reader has taken
 * some. A slow reader slows the agents down and loses nothing.
 */
import type { Clock } from '../lib/clock.ts';
import { ClusterError, messageOf } from '../lib/errors.ts';
import { Signal } from '../lib/signal.ts';
import type { Duplex } from '../lib/stream.ts';
import type { LogLine } from '../model/assignment.ts';
import type { LogsAsk, LogsMessage, LogsRequest } from '../rpc/port.ts';

/**
 * Messages in flight or unread. With the size limits of a message, this bounds the memory of both
 * ends.
 */
const windowMessages = 8;
const linesPerMessageMax = 1_000;
const charsPerMessageMax = 256 * 1024;

/** The reader's side. Ends with the leader's error, if there is one. */
export async function* readLogs(
  stream: Duplex<LogsAsk, LogsMessage>,
  request: Omit<LogsRequest, 'window'>,
  signal: AbortSignal,
): AsyncIterable<LogLine> {
  const waiting: (readonly LogLine[])[] = [];
  let ended: { error: Error | undefined } | undefined;
  const received = new Signal();
  const end = (error: Error | undefined) => {
    ended ??= { error };
    received.notify();
  };
  stream.onMessage((message) => {
    if (message.kind === 'end') end(message.error === '' ? undefined : new ClusterError('unavailable', message.error));
    else if (waiting.length >= windowMessages)
      end(new ClusterError('exhausted', 'log stream closed: the leader sends more than was asked for'));
    else waiting.push(message.lines);
    received.notify();
  });
  stream.onClose(end);
  stream.send({ ...request, window: windowMessages });
  try {
    while (!signal.aborted) {
      const lines = waiting.shift();
      if (lines !== undefined) {
        for (const line of lines) {
          if (signal.aborted) break;
          yield line;
        }
        stream.send({ kind: 'taken', messages: 1 });
      } else if (ended !== undefined) {
        break;
      } else {
        await received.next(signal);
      }
    }
    if (ended?.error !== undefined && !signal.aborted) throw ended.error;
  } finally {
    stream.close();
  }
}

/** The leader's side: one request, then lines until they end or the other end goes away. */
export function serveLogs(
  stream: Duplex<LogsMessage, LogsAsk>,
  clock: Clock,
  open: (request: LogsRequest, signal: AbortSignal) => AsyncIterable<LogLine>,
): void {
  const stop = new AbortController();
  let asked = false;
  /** Messages that may be sent before the reader takes one. */
  let credit = 0;
  const credited = new Signal();
  stream.onClose(() => stop.abort());
  stream.onMessage((message) => {
    if ('kind' in message) {
      credit = Math.min(credit + message.messages, windowMessages);
      return credited.notify();
    }
    if (asked) return;
    asked = true;
    credit = Math.min(message.window, windowMessages);
    void pump(message);
  });

  /** Lines that came in one turn travel in one message. */
  let together: LogLine[] = [];
  let chars = 0;
  function flush(): void {
    if (together.length === 0 || credit === 0) return;
    const lines = together;
    together = [];
    chars = 0;
    credit -= 1;
    if (!stream.send({ kind: 'lines', lines })) stop.abort();
  }

  /** Sends the buffered lines as soon as there is credit. */
  async function drain(): Promise<void> {
    while (together.length > 0 && !stop.signal.aborted) {
      flush();
      if (together.length > 0) await credited.next(stop.signal);
    }
  }

  async function pump(request: LogsRequest): Promise<void> {
    let error = '';
    try {
      for await (const line of open(request, stop.signal)) {
        chars += line.text.length;
        if (together.push(line) === 1 && credit > 0) clock.defer(flush);
        if (credit === 0 || together.length >= linesPerMessageMax || chars >= charsPerMessageMax) await drain();
      }
    } catch (cause) {
      error = messageOf(cause);
    }
    await drain();
    stream.send({ kind: 'end', error });
    stream.close();
  }
}
