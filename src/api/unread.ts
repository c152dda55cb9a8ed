/**
 * Refuses a request whose client is still sending it. A connection that is closed with unread bytes
 * is reset, and the client would report `EPIPE` in place of the reason. So the refusal leaves at
 * once, and the connection stays open while the rest of the request is read and dropped.
 */
import { type IncomingMessage, STATUS_CODES } from 'node:http';
import type { Socket } from 'node:net';
import { finished, Readable } from 'node:stream';
import type { FastifyInstance, FastifyReply } from 'fastify';
import type { Clock } from '../lib/clock.ts';

/**
 * Our client and Docker's read the refusal while they send, and stop. These limits are for a client
 * that reads only after its last byte, as Python's does.
 */
export const dropLimit = { bytes: 256 * 1024 * 1024, ms: 30_000 } as const;

/** The limit is large, because dockerode repeats the fields of a body in the query string. */
export const headBytesMax = 4 * 1024 * 1024;

/** Lets each error's answer end only after the body of its request. */
export function dropUnreadBodies(app: FastifyInstance, clock: Clock): void {
  app.addHook('onSend', (request, reply, payload, done) => {
    if (reply.statusCode < 400 || !hasUnreadBody(request.raw)) return done(null, payload);
    const body = Buffer.isBuffer(payload) ? payload : Buffer.from(String(payload ?? ''));
    // The length tells the client that it has the whole answer.
    void reply.header('content-length', body.length);
    return done(null, Readable.from(answerEarly(reply, body, clock)));
  });
}

function hasUnreadBody({ headers, readableEnded, destroyed }: IncomingMessage): boolean {
  const hasBody = Number(headers['content-length']) > 0 || headers['transfer-encoding'] !== undefined;
  return hasBody && !readableEnded && !destroyed;
}

async function* answerEarly({ raw, request }: FastifyReply, body: Buffer, clock: Clock): AsyncGenerator<Buffer> {
  if (body.length > 0) yield body;
  else raw.flushHeaders();
  if (!(await dropRest(request.raw, clock))) raw.destroy();
}

/** Returns the handler for bytes that Node.js cannot parse as a request, such as too long a URL. */
export function createMalformedHandler(clock: Clock): (error: { readonly code: string }, socket: Socket) => void {
  // Node.js reports the error again for each further chunk.
  const answered = new WeakSet<Socket>();
  return ({ code }, socket) => {
    if (answered.has(socket)) return;
    answered.add(socket);
    if (!socket.writable) return void socket.destroy();
    if (code === 'HPE_HEADER_OVERFLOW') {
      socket.write(formatRefusal(431, `Request URL and headers are too large: the limit is ${headBytesMax >> 20} MiB`));
      void dropRest(socket, clock).then(() => socket.destroy());
      return;
    }
    const isLate = code === 'ERR_HTTP_REQUEST_TIMEOUT';
    socket.write(isLate ? formatRefusal(408, 'the request took too long') : formatRefusal(400, 'malformed request'));
    socket.destroy();
  };
}

/** Returns an answer for a connection on which no request was parsed. */
export function formatRefusal(status: number, message: string): string {
  const body = `${JSON.stringify({ message })}\n`;
  const head = `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nContent-Type: application/json\r\nConnection: close\r\n`;
  return `${head}Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`;
}

/** Reads and drops the input up to `dropLimit`. Returns whether that has reached its end. */
export function dropRest(input: Readable, clock: Clock): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const cancel = clock.timer(dropLimit.ms, () => resolve(false));
  let bytes = 0;
  const count = (chunk: Buffer): void => {
    bytes += chunk.length;
    if (bytes > dropLimit.bytes) resolve(false);
  };
  finished(input, { writable: false }, (error) => resolve(!error));
  input.unpipe().on('data', count).resume();
  return promise.finally(cancel);
}
