/**
 * Sends answers. JSON is sent as a Buffer, because Fastify adds `; charset=utf-8` to the content
 * type of strings, and docker then prints error bodies raw.
 */
import { Readable } from 'node:stream';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { detailsHeader, encodeDetails } from '../lib/error-details.ts';
import { ClusterError, detailsOf, messageOf } from '../lib/errors.ts';
import type { Log } from '../lib/log.ts';
import { httpStatus } from './errors.ts';

export const apiVersionMax = '1.50';
export const apiVersionMin = '1.24';

export type Headers = Readonly<Record<string, string>>;

/** Returns the headers that every answer has. */
export function commonHeaders(version: string): Headers {
  return {
    'api-version': apiVersionMax,
    'docker-experimental': 'false',
    ostype: 'linux',
    server: `Docker/${version} (linux) tscluster`,
  };
}

export class Responder {
  readonly common: Headers;
  readonly #json: Headers;
  readonly #log: Log;

  constructor(version: string, log: Log) {
    this.common = commonHeaders(version);
    this.#json = { ...this.common, 'content-type': 'application/json' };
    this.#log = log;
  }

  buffer(reply: FastifyReply, body: Buffer, status = 200): FastifyReply {
    return reply.code(status).headers(this.#json).send(body);
  }

  /** Sends JSON that is too long to be joined in one turn of the event loop. */
  parts(reply: FastifyReply, parts: readonly Buffer[]): FastifyReply {
    return reply.headers(this.#json).send(Readable.from(parts));
  }

  json(reply: FastifyReply, body: unknown, status = 200): FastifyReply {
    return this.buffer(reply, Buffer.from(`${JSON.stringify(body)}\n`), status);
  }

  empty(reply: FastifyReply, status = 200): FastifyReply {
    return reply.code(status).headers(this.common).send();
  }

  /**
   * Sends an error, and logs it if its status is 500. The log gets only the path. The query string
   * may contain secrets, because dockerode repeats bodies there.
   */
  error(reply: FastifyReply, error: unknown, method: string, url: string): FastifyReply {
    const { status, message } = describe(error, reply.request);
    if (status === 500 && !hasClientLeft(reply))
      this.#log.error('request failed', { method, path: url.split('?', 1)[0], error: message });
    const details = encodeDetails(detailsOf(error));
    if (details !== undefined) void reply.header(detailsHeader, details);
    return this.json(reply, { message }, status);
  }
}

/**
 * Whether the client has closed its connection. That ends the request's streams to nodes, so an
 * error that follows, such as a node's missing answer, is nobody's failure.
 */
export function hasClientLeft({ raw }: FastifyReply): boolean {
  return raw.destroyed || raw.socket?.destroyed === true;
}

function describe(error: unknown, request: FastifyRequest): { status: number; message: string } {
  if (error instanceof ClusterError) return { status: httpStatus[error.kind], message: error.message };
  const status = statusOf(error);
  return { status, message: status === 413 ? describeLargeBody(request) : messageOf(error) };
}

function describeLargeBody({ routeOptions: { bodyLimit, url = '' } }: FastifyRequest): string {
  const limit = `Request body is too large: the limit is ${bodyLimit / 2 ** 20} MiB`;
  if (url.startsWith('/tscluster/plan/'))
    return `${limit} for all that a deploy changes, and secrets, configs and uploads count a third more than their size. Add them in several deploys, or create them first and mark them as external`;
  return url.startsWith('/tscluster/restore') ? limit : `${limit}. Put large data into an image or a volume`;
}

/** Returns the status that Fastify's own errors (body too large and the like) carry, else 500. */
function statusOf(error: unknown): number {
  const status = error instanceof Error && 'statusCode' in error ? error.statusCode : undefined;
  return typeof status === 'number' && status >= 400 && status < 600 ? status : 500;
}
