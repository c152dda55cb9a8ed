/** `docker cp`. The container's node does the work, see `worker/containerd/exec/copies.ts`. */

import { posix } from 'node:path';
import type { Readable } from 'node:stream';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { channels } from '../../lib/byte-stream.ts';
import { ClusterError, invalid, isKind, messageOf } from '../../lib/errors.ts';
import type { CopyRequest, FromNode, NodeStream, PathStat } from '../../model/messages/node-stream.ts';
import { noSuchFile } from '../../model/messages/node-stream.ts';
import { type ApiContext, freshView } from '../context.ts';
import { flag, param, pathId } from '../query.ts';
import { hasClientLeft } from '../respond.ts';
import { streamReply } from '../stream.ts';
import { pass } from '../upgrade.ts';
import { checkedArchive } from './archive-check.ts';
import { copyByPrograms, type Transfer } from './archive-programs.ts';
import { auditor, shortened } from './audit.ts';
import { findContainer } from './find.ts';
import { answer, openStream } from './node.ts';
import { passInBlocks } from './upload.ts';

export function addContainerArchiveHandlers(app: FastifyInstance, context: ApiContext): void {
  const { respond } = context;

  const begin = async (action: CopyRequest['action'], request: FastifyRequest, { raw }: FastifyReply) => {
    const path = cleanPath(param(request, 'path'));
    const task = findContainer(freshView(context), pathId(request));
    const gone = new AbortController();
    raw.once('close', () => gone.abort());
    const open = async () => {
      const stream = await openStream(context, task);
      // A copy that hangs, as on a dead NFS mount, must not use up the streams of its node.
      if (gone.signal.aborted) stream.close();
      gone.signal.addEventListener('abort', () => stream.close());
      return stream;
    };
    const options = { givesToUser: flag(request, 'copyUIDGID'), keepsTypes: flag(request, 'noOverwriteDirNonDir') };
    const transfer = await transferOf(open, { kind: 'copy', taskId: task.id, action, path, ...options }).catch(
      (cause: unknown) => {
        if (!isKind(cause, 'not_found') || cause.message !== noSuchFile) throw cause;
        throw new ClusterError('not_found', `Could not find the file ${path} in container ${pathId(request)}`);
      },
    );
    const record = (event: string) => auditor(context, request, task)(event, { path: shortened(path) });
    const name = posix.basename(path) || '/';
    return { ...transfer, name, record, headers: { ...respond.common, ...statHeader(name, transfer.stat) } };
  };

  app.head('/containers/:id/archive', async (request, reply) =>
    reply.headers((await begin('stat', request, reply)).headers).send(),
  );

  app.get('/containers/:id/archive', async (request, reply) => {
    const { run, name, record, headers } = await begin('pack', request, reply);
    record('archive-path');
    const archive = await begun(reply, checkedArchive(run(), name), (error) => {
      context.log.warn('a copy out of a container broke off', { container: pathId(request), reason: messageOf(error) });
    });
    const all = { ...headers, 'content-type': 'application/x-tar' };
    return streamReply(reply, all, { make: () => archive, failure: 'disconnect' });
  });

  // The archive may be large: this route reads its body as it comes.
  app.register(async (scope) => {
    scope.removeAllContentTypeParsers();
    scope.addContentTypeParser('*', (_request, body, done) => done(null, body));
    scope.put('/containers/:id/archive', async (request, reply) => {
      const { stat, run, record } = await begin('unpack', request, reply);
      if ((stat.mode & typeMask) !== directoryType) throw invalid('extraction point is not a directory');
      record('extract-to-dir');
      const input = (request.body as Readable | undefined) ?? request.raw;
      for await (const _ of run((stream) => void passInBlocks(input, stream, context.clock)));
      return respond.empty(reply);
    });
  });
}

/**
 * Normalises a path as Docker does: `..` removes the name before it, and `/` or `/.` at the end
 * stays.
 */
function cleanPath(given: string): string {
  if (given === '') throw invalid('bad parameter: path cannot be empty');
  if (given.includes('\0')) throw invalid('bad parameter: path cannot have a null byte');
  const clean = posix.join('/', given);
  return posix.basename(given) === '.' ? `${clean.replace(/\/$/, '')}/.` : clean;
}

async function transferOf(open: () => Promise<NodeStream>, request: CopyRequest): Promise<Transfer> {
  const stream = await open();
  stream.send(request);
  try {
    const { stat } = await answer(stream, 'pathStat');
    const run: Transfer['run'] = (upload) => {
      upload?.(stream);
      return exchange(stream, undefined);
    };
    return { stat, run };
  } catch (refusal) {
    if (!isKind(refusal, 'unimplemented')) throw refusal;
    return copyByPrograms(open, request).catch((cause: unknown) => {
      if (!isKind(cause, 'failed_precondition')) throw cause;
      const text = `cp needs stat and tar in this image, because ${refusal.message}. ${cause.message}`;
      throw new ClusterError('failed_precondition', text, { cause });
    });
  }
}

export async function* exchange(
  stream: NodeStream,
  input: Readable | undefined,
  onMessage?: (message: FromNode) => void,
): AsyncGenerator<Buffer> {
  let isDone = false;
  stream.onMessage((message) => {
    isDone ||= message.kind === 'exit';
    onMessage?.(message);
  });
  if (input !== undefined) void pass(input, (bytes) => stream.write(channels.input, bytes));
  for await (const { bytes } of stream.chunks()) yield Buffer.from(bytes);
  if (!isDone) throw new ClusterError('unavailable', 'the connection to the node broke');
}

const typeMask = 0o170000;
const directoryType = 0o040000;
/** Go's bits for the types of files. */
const goTypes: Readonly<Record<number, number>> = {
  [directoryType]: 2 ** 31,
  [0o120000]: 2 ** 27, // link
  [0o010000]: 2 ** 25, // pipe
  [0o140000]: 2 ** 24, // socket
  [0o060000]: 2 ** 26, // block device
  [0o020000]: 2 ** 26 + 2 ** 21, // character device
};

/** The latest time that Go and JavaScript write alike. */
const timeMax = Date.UTC(9999, 0);

function statHeader(name: string, { mode, size, changedAt, linkTarget }: PathStat) {
  const setuidSetgidSticky = (mode & 0o6000) * 2 ** 12 + (mode & 0o1000) * 2 ** 11;
  const goMode = (mode & 0o777) + setuidSetgidSticky + (goTypes[mode & typeMask] ?? 0);
  const mtime = new Date(Math.min(Math.max(changedAt, 0), timeMax)).toISOString();
  const stat = { name, size, mode: goMode, mtime, linkTarget };
  return { 'X-Docker-Container-Path-Stat': Buffer.from(JSON.stringify(stat)).toString('base64') };
}

/**
 * Waits for the first chunk, so that an early failure can still become an HTTP error. A later
 * failure only cuts the connection, and goes to `onFailure` unless the client has left.
 */
export async function begun(
  reply: FastifyReply,
  archive: AsyncGenerator<Buffer>,
  onFailure: (error: unknown) => void,
): Promise<AsyncIterable<Buffer>> {
  const first = await archive.next();
  return (async function* () {
    if (first.done !== true) yield first.value;
    try {
      yield* archive;
    } catch (error) {
      if (!hasClientLeft(reply)) onFailure(error);
      throw error;
    }
  })();
}
