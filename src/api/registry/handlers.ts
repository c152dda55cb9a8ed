/**
 * `/v2/`: push and pull of the OCI distribution specification, on this manager's images. This file
 * deals only with the HTTP side. Blobs stream in both directions.
 */
import type { IncomingMessage } from 'node:http';
import { finished, Readable } from 'node:stream';
import { createGunzip } from 'node:zlib';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { readUpTo } from '../../lib/chunks.ts';
import { defined } from '../../lib/defined.ts';
import { ClusterError, invalid, isKind, messageOf, toClusterError } from '../../lib/errors.ts';
import { isDigest } from '../../model/images/blob-store.ts';
import type { RegistryTag } from '../../model/images/image.ts';
import { type ClusterImages, manifestBytesMax, PushError } from '../../model/messages/cluster-images.ts';
import { hasRegistryHost, tagOf } from '../../model/releases/image-pin.ts';
import { parseImageReference } from '../../model/values/image-reference.ts';
import { callerOf } from '../access/rights.ts';
import { type ApiContext, manager } from '../context.ts';
import { httpStatus } from '../errors.ts';
import { param } from '../query.ts';
import { type Headers, hasClientLeft } from '../respond.ts';

const stackLengthMax = 255;

interface Asked {
  readonly images: ClusterImages;
  readonly request: FastifyRequest;
  readonly repository: string;
  /** The last part of the path: a digest, a tag or the id of an upload. */
  readonly reference: string;
  readonly by: string;
}

interface Answer {
  readonly status: number;
  readonly headers?: Headers;
  readonly body?: Buffer | Readable;
}

const handlers: Readonly<Record<string, (asked: Asked) => Promise<Answer>>> = {
  'HEAD blobs': getBlob,
  'GET blobs': getBlob,
  'POST blobs/uploads': beginUpload,
  'PATCH blobs/uploads': continueUpload,
  'PUT blobs/uploads': continueUpload,
  'GET blobs/uploads': async (asked) => uploadState(204, asked),
  'DELETE blobs/uploads': ({ images, reference }) => images.abortUpload(reference).then(() => ({ status: 204 })),
  'HEAD manifests': getManifest,
  'GET manifests': getManifest,
  'PUT manifests': putManifest,
  'GET tags': listTags,
};

/**
 * Splits a path into repository, kind and reference. The name of a repository contains slashes and
 * may contain words such as `blobs`, so only the end of a path says what is asked for.
 */
const pathPattern = /^(.{1,300})\/(blobs\/uploads|blobs|manifests|tags(?=\/list$))\/([^/]*)$/s;
const json = { 'content-type': 'application/json' };

export function addRegistryHandlers(app: FastifyInstance, context: ApiContext): void {
  const common = { ...context.respond.common, 'docker-distribution-api-version': 'registry/2.0' };
  const send = (reply: FastifyReply, { status, headers, body }: Answer) =>
    reply
      .code(status)
      .headers({ ...common, ...headers })
      .send(body);
  app.register(async (scope) => {
    scope.removeAllContentTypeParsers();
    scope.addContentTypeParser('*', (_request, _body, done) => done(null));
    scope.setErrorHandler((error, { method }, reply) => {
      const answer = failure(toClusterError(error));
      if (answer.status === 500 && !hasClientLeft(reply))
        context.log.error('request failed', { method, path: '/v2/', error: messageOf(error) });
      return send(reply, answer);
    });
    scope.get('/v2', async (_request, reply) => {
      manager(context);
      return send(reply, { status: 200, headers: json, body: Buffer.from('{}') });
    });
    scope.route({
      method: ['HEAD', 'GET', 'POST', 'PATCH', 'PUT', 'DELETE'],
      url: '/v2/*',
      handler: async (request, reply) => send(reply, await serve(context, request)),
    });
  });
}

async function serve(context: ApiContext, request: FastifyRequest): Promise<Answer> {
  const path = (request.params as Readonly<Record<string, string>>)['*'] ?? '';
  const [, repository = '', kind, reference = ''] = pathPattern.exec(path.replace(/\/blobs\/uploads$/, '$&/')) ?? [];
  const handler = handlers[`${request.method} ${kind}`];
  if (handler === undefined) {
    const message = 'managers only take pushes and serve pulls: use "tscluster image ls" and "tscluster image rm"';
    return refusal(kind === undefined ? 404 : 405, 'UNSUPPORTED', message);
  }
  try {
    parseImageReference(`${repository}:latest`);
  } catch (error) {
    throw new PushError('NAME_INVALID', `${JSON.stringify(repository)} is no name of an image: ${messageOf(error)}`);
  }
  return handler({ images: manager(context).images, request, repository, reference, by: callerOf(context, request) });
}

async function getBlob({ images, request, reference: digest }: Asked): Promise<Answer> {
  const size = await images.blobSize(digest);
  if (size === undefined) return refusal(404, 'BLOB_UNKNOWN', `this manager has no blob ${digest}`);
  // Clients resume a download with `bytes=N-`. HTTP allows the whole blob as the answer to any
  // other range.
  const offset = Number(/^bytes=(\d+)-$/.exec(request.headers.range ?? '')?.[1] ?? 0);
  if (offset > 0 && offset >= size) return { status: 416, headers: { 'content-range': `bytes */${size}` } };
  return {
    status: offset > 0 ? 206 : 200,
    headers: {
      ...contentHeaders('application/octet-stream', digest, size - offset),
      ...(offset > 0 && { 'content-range': `bytes ${offset}-${size - 1}/${size}` }),
    },
    ...(request.method === 'GET' && { body: Readable.from(images.readBlob(digest, offset), { objectMode: false }) }),
  };
}

/** Begins an upload. If the request gives a digest, its body is the whole blob. */
async function beginUpload(asked: Asked): Promise<Answer> {
  const begun = { ...asked, reference: await asked.images.beginUpload() };
  return param(asked.request, 'digest') === '' ? uploadState(202, begun) : receive(begun);
}

async function continueUpload(asked: Asked): Promise<Answer> {
  const size = asked.images.uploadSize(asked.reference);
  const range = asked.request.headers['content-range'];
  const isInOrder = range === undefined || Number(/^(?:bytes )?(\d+)-/.exec(range)?.[1]) === size;
  return isInOrder ? receive(asked) : uploadState(416, asked);
}

async function receive(asked: Asked): Promise<Answer> {
  const { images, request, repository, reference: id } = asked;
  const digest = param(request, 'digest');
  const body = bodyOf(request.raw);
  try {
    await images.appendUpload(id, body);
    if (request.method === 'PATCH') return uploadState(202, asked);
    await images.commitUpload(id, digest);
  } catch (error) {
    void body.return(undefined);
    // The failed upload is aborted. Clients begin a new one, so the old upload would only keep its
    // place and its bytes for an hour.
    if (!isKind(error, 'conflict')) await images.abortUpload(id).catch(() => {});
    throw error;
  }
  return { status: 201, headers: { location: `/v2/${repository}/blobs/${digest}`, 'docker-content-digest': digest } };
}

function uploadState(status: number, { images, repository, reference: id }: Asked): Answer {
  const range = `0-${Math.max(0, images.uploadSize(id) - 1)}`;
  return { status, headers: { location: `/v2/${repository}/blobs/uploads/${id}`, range, 'docker-upload-uuid': id } };
}

async function getManifest({ images, repository, reference }: Asked): Promise<Answer> {
  const found = await images.getManifest({ repository, reference });
  if (found === undefined) return refusal(404, 'MANIFEST_UNKNOWN', `this manager has no ${reference} of ${repository}`);
  const { mediaType, digest, body } = found;
  return { status: 200, headers: contentHeaders(mediaType, digest, body.length), body: Buffer.from(body) };
}

async function listTags({ images, request, repository }: Asked): Promise<Answer> {
  const count = param(request, 'n');
  if (!/^\d{0,9}$/.test(count)) return refusal(400, 'PAGINATION_NUMBER_INVALID', 'n must be a number of tags');
  const all = images.tags(repository);
  if (all.length === 0) return refusal(404, 'NAME_UNKNOWN', `the managers have no tag of ${repository}`);
  const rest = all.filter((tag) => tag > param(request, 'last'));
  const tags = count === '' ? rest : rest.slice(0, Number(count));
  const hasMore = tags.length > 0 && tags.length < rest.length;
  const link = `</v2/${repository}/tags/list?n=${count}&last=${tags.at(-1)}>; rel="next"`;
  const body = Buffer.from(JSON.stringify({ name: repository, tags }));
  return { status: 200, headers: hasMore ? { ...json, link } : json, body };
}

/**
 * Reads our own parameters of a push: the registry's image name that a build stands for, and the
 * digest that the registry has under that name.
 */
function readRegistryTag(request: FastifyRequest): RegistryTag | undefined {
  const [name, digest] = [param(request, 'standsFor'), param(request, 'registryDigest')];
  if (name === '') return undefined;
  if (digest !== '' && !isDigest(digest)) throw new PushError('DIGEST_INVALID', 'registryDigest is no sha256 digest');
  if (!hasRegistryHost(name)) throw new PushError('NAME_INVALID', "standsFor is no image name with a registry's host");
  return { name: tagOf(name), digest };
}

/** Reads our own parameter of a push: the stack that the image was built for. */
function readStack(request: FastifyRequest): string | undefined {
  const stack = param(request, 'builtFor');
  if (stack.length > stackLengthMax)
    throw new PushError('NAME_INVALID', 'builtFor is too long for the name of a stack');
  return stack === '' ? undefined : stack;
}

async function putManifest({ images, request, repository, reference, by }: Asked): Promise<Answer> {
  const body = await readUpTo(bodyOf(request.raw), manifestBytesMax);
  if (body === undefined)
    return refusal(413, 'MANIFEST_INVALID', `a manifest may have at most ${manifestBytesMax} bytes`);
  const manifest = { mediaType: request.headers['content-type']?.split(';')[0] ?? '', body };
  const name = defined({ repository, reference, standsFor: readRegistryTag(request), builtFor: readStack(request) });
  const { digest, warning } = await images.putManifest(name, manifest, by);
  // The status is not 503, because Docker shows the reason only for a 4xx. 429 says that a retry
  // may succeed.
  if (warning !== undefined) return refusal(429, 'UNAVAILABLE', warning);
  return {
    status: 201,
    headers: { location: `/v2/${repository}/manifests/${digest}`, 'docker-content-digest': digest },
  };
}

/**
 * Streams a request's body, and unpacks it if it is gzipped. A reader that stops early leaves the
 * connection open, so that the answer can still be sent.
 */
async function* bodyOf(raw: IncomingMessage): AsyncGenerator<Buffer> {
  const encoding = raw.headers['content-encoding'] ?? 'identity';
  if (!['identity', 'gzip'].includes(encoding)) throw invalid(`cannot read a body in ${encoding}: use gzip or none`);
  const gunzip = encoding === 'gzip' ? raw.pipe(createGunzip({ chunkSize: 256 * 1024 })) : undefined;
  const unwatch = finished(raw, (error) => error && gunzip?.destroy(error));
  try {
    yield* gunzip ?? raw.iterator({ destroyOnReturn: false });
  } catch (error) {
    throw invalid(`cannot read the request's body: ${messageOf(error)}`);
  } finally {
    unwatch();
  }
}

function contentHeaders(mediaType: string, digest: string, size: number): Headers {
  return { 'content-type': mediaType, 'content-length': String(size), 'docker-content-digest': digest };
}

function failure(error: ClusterError): Answer {
  const status = httpStatus[error.kind];
  if (error instanceof PushError) return refusal(error.code === 'DISK_FULL' ? 507 : status, error.code, error.message);
  return refusal(status, { 401: 'UNAUTHORIZED', 403: 'DENIED' }[Number(status)] ?? 'UNKNOWN', error.message);
}

function refusal(status: number, code: string, message: string): Answer {
  return { status, headers: json, body: Buffer.from(JSON.stringify({ errors: [{ code, message }] })) };
}
