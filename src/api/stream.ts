import type { FastifyReply } from 'fastify';
import { ClusterError, messageOf } from '../lib/errors.ts';
import { writeTo } from '../lib/write-to.ts';
import type { Headers } from './respond.ts';

/**
 * Streams chunks. The head is sent at once, so that the client sees an open stream. `make` yields
 * the chunks, and is called with a signal that aborts when the client disconnects. The next chunk
 * is read when the socket is ready.
 */
export async function streamReply(
  reply: FastifyReply,
  headers: Headers,
  options: {
    readonly make: (signal: AbortSignal) => AsyncIterable<Buffer>;
    /**
     * Builds the last chunk for an error after the headers were sent. Use `disconnect` if clients
     * would mistake that chunk for content.
     */
    readonly failure: ((message: string) => Buffer) | 'disconnect';
  },
): Promise<void> {
  const leaving = new AbortController();
  reply.hijack();
  const { raw } = reply;
  const onClose = () => leaving.abort(new ClusterError('cancelled', 'the client has left'));
  raw.once('close', onClose);
  if (raw.destroyed) queueMicrotask(onClose); // the client left while the handler waited for a node
  raw.writeHead(200, headers);
  raw.flushHeaders();
  try {
    for await (const chunk of options.make(leaving.signal)) {
      if (leaving.signal.aborted) break;
      await writeTo(raw, chunk);
    }
  } catch (error) {
    if (options.failure === 'disconnect') raw.destroy();
    else if (!leaving.signal.aborted) raw.write(options.failure(messageOf(error)));
  }
  raw.removeListener('close', onClose);
  leaving.abort();
  raw.end();
}
