/**
 * `docker cp`. The container's own `stat` and `tar` do the work: they see its file system as its
 * programs do, and symlinks cannot escape it. An image without them cannot be copied from.
 */
import { posix } from 'node:path';
import type { Readable } from 'node:stream';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { channels } from '../../lib/byte-stream.ts';
import { ClusterError, invalid } from '../../lib/errors.ts';
import type { ExecRequest } from '../../model/node-stream.ts';
import type { Task } from '../../model/objects.ts';
import { type ApiContext, freshView } from '../context.ts';
import { flag, param, pathId } from '../query.ts';
import { streamReply } from '../stream.ts';
import { pass } from '../upgrade.ts';
import { checkedArchive } from './archive-check.ts';
import { auditor, shortened } from './audit.ts';
import { findContainer } from './find.ts';
import { openStream } from './node.ts';

const errorCharsMax = 500;
const statChunksMax = 16;

export function archiveRoutes(app: FastifyInstance, context: ApiContext): void {
  const { respond } = context;

  const target = (request: FastifyRequest, { raw }: FastifyReply): Target => {
    const given = param(request, 'path');
    if (given === '') throw invalid('bad parameter: path cannot be empty');
    const path = given.startsWith('/') ? given : `/${given}`;
    const gone = new AbortController();
    raw.once('close', () => gone.abort());
    return { gone: gone.signal, task: findContainer(freshView(context), pathId(request)), name: pathId(request), path };
  };

  const head = async (request: FastifyRequest, reply: FastifyReply) => {
    const stat = await statOf(context, target(request, reply));
    return reply.headers({ ...respond.common, ...statHeader(stat) }).send();
  };
  app.head('/containers/:id/archive', head);

  app.get('/containers/:id/archive', async (request, reply) => {
    const file = target(request, reply);
    const { task, path } = file;
    const stat = await statOf(context, file);
    auditor(context, request, task)('archive-path', { path: shortened(path) });
    const args = ['tar', '-C', posix.dirname(path), '-cf', '-', '--', posix.basename(path) || '.'];
    const archive = await begun(checkedArchive(await run(context, file, args), posix.basename(path) || '.'));
    const headers = { ...respond.common, ...statHeader(stat), 'content-type': 'application/x-tar' };
    return streamReply(reply, headers, { make: () => archive, failure: 'disconnect' });
  });

  // The archive may be large: this route reads its body as it comes.
  app.register(async (scope) => {
    scope.removeAllContentTypeParsers();
    scope.addContentTypeParser('*', (_request, body, done) => done(null, body));
    scope.put('/containers/:id/archive', async (request, reply) => {
      const file = target(request, reply);
      const { task, path } = file;
      const { mode } = await statOf(context, file, ['-L']);
      if ((mode & typeMask) !== directoryType) throw invalid('extraction point is not a directory');
      auditor(context, request, task)('extract-to-dir', { path: shortened(path) });
      const owner = flag(request, 'copyUIDGID') ? [] : ['-o'];
      const output = await run(context, file, ['tar', '-C', path, ...owner, '-xf', '-'], request.body as Readable);
      for await (const _ of output);
      return respond.empty(reply);
    });
  });
}

interface Stat {
  readonly name: string;
  /** The raw `st_mode`. */
  readonly mode: number;
  readonly size: number;
  /** Ms since the epoch. */
  readonly changedAt: number;
  readonly linkTarget: string;
}

interface Target {
  readonly task: Task;
  /** As the client names the container. */
  readonly name: string;
  readonly path: string;
  /** Aborts when the client has left. */
  readonly gone: AbortSignal;
}

/** `-L` follows a link. */
async function statOf(context: ApiContext, file: Target, flags: readonly '-L'[] = []): Promise<Stat> {
  const { path, name } = file;
  const output = await run(context, file, ['stat', ...flags, '-c', '%f %s %Y %N', '--', path]);
  const chunks: Uint8Array[] = [];
  try {
    // The container's own program answers, and may never stop.
    for await (const bytes of output) if (chunks.push(bytes) >= statChunksMax) break;
  } catch (cause) {
    // Only what `stat` says counts: crun uses the same words when the image has no `stat`.
    const complaint = cause instanceof ClusterError && cause.kind === 'invalid' ? cause.message : '';
    if (!/No such file|Not a directory/.test(complaint)) throw cause;
    throw new ClusterError('not_found', `Could not find the file ${path} in container ${name}`, { cause });
  }
  const [, mode, size, seconds, link = ''] =
    /^(\w+) (\d+) (-?\d{1,12}) .*?(?: -> '?(.*?)'?)?$/s.exec(Buffer.concat(chunks).toString().trimEnd()) ?? [];
  if (mode === undefined) throw invalid(`cannot read the output of stat in container ${name}`);
  return {
    name: posix.basename(path),
    mode: Number.parseInt(mode, 16),
    size: Number(size),
    changedAt: Number(seconds) * 1_000,
    linkTarget: link,
  };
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

function statHeader({ name, mode, size, changedAt, linkTarget }: Stat) {
  const goMode = (mode & 0o777) + (goTypes[mode & typeMask] ?? 0);
  const stat = { name, size, mode: goMode, mtime: new Date(changedAt).toISOString(), linkTarget };
  return { 'X-Docker-Container-Path-Stat': Buffer.from(JSON.stringify(stat)).toString('base64') };
}

/** Waits for the first chunk, so that an early failure can still become an HTTP error. */
async function begun(archive: AsyncGenerator<Buffer>): Promise<AsyncIterable<Buffer>> {
  const first = await archive.next();
  return (async function* () {
    if (first.done !== true) yield first.value;
    yield* archive;
  })();
}

/**
 * Runs a command as root and streams its output. If it fails, the stream throws `invalid` with its
 * stderr.
 */
async function run(context: ApiContext, { task, gone }: Target, args: readonly string[], input?: Readable) {
  const stream = await openStream(context, task);
  // A command that hangs, as on a dead NFS mount, must not use up the streams of its node.
  if (gone.aborted) stream.close();
  gone.addEventListener('abort', () => stream.close());
  const request: ExecRequest = {
    ...{ kind: 'exec', taskId: task.id, args, env: [], user: '0:0', directory: '/', privileged: false },
    ...{ terminal: false, input: input !== undefined, output: true },
  };
  return (async function* (): AsyncGenerator<Buffer> {
    let exitCode: number | undefined;
    let complaint = '';
    stream.onMessage((message) => {
      if (message.kind === 'exit') exitCode = message.exitCode;
    });
    stream.send(request);
    if (input !== undefined) void pass(input, (bytes) => stream.write(channels.input, bytes));
    try {
      for await (const { channel, bytes } of stream.chunks()) {
        if (channel === channels.output) yield Buffer.from(bytes);
        else complaint = `${complaint}${Buffer.from(bytes).toString()}`.slice(0, errorCharsMax);
      }
    } finally {
      stream.close();
    }
    if (exitCode === undefined) throw new ClusterError('unavailable', 'the connection to the node broke');
    if (exitCode !== 0) throw invalid(complaint.trim() || `${args[0]} ended with ${exitCode}`);
  })();
}
