/**
 * Implements `cp` with the container's own `stat` and `tar`, which run with the container's rights.
 * This is the fallback where the node cannot copy by itself: with an old kernel, or a runtime such
 * as gVisor that hides the files.
 */
import { posix } from 'node:path';
import { channels } from '../../lib/byte-stream.ts';
import { ClusterError, invalid } from '../../lib/errors.ts';
import type { CopyRequest, ExecRequest, NodeStream, PathStat } from '../../model/messages/node-stream.ts';
import { noSuchFile } from '../../model/messages/node-stream.ts';

const errorCharsMax = 500;
const statChunksMax = 16;

/** Begins to write an archive into the stream. */
type Upload = (stream: NodeStream) => void;

export interface Transfer {
  readonly stat: PathStat;
  /** Yields the archive for `pack`. `upload` gives the archive for `unpack`. */
  run(upload?: Upload): AsyncIterable<Buffer>;
}

type Open = () => Promise<NodeStream>;

export async function copyByPrograms(open: Open, request: CopyRequest): Promise<Transfer> {
  const { taskId, action, path, givesToUser } = request;
  // `tar` drops a slash at the end, and would then pack a link instead of the folder that the link
  // points to.
  const name = `${posix.basename(path) || '.'}${/.\/$/.test(path) ? '/.' : ''}`;
  const args =
    action === 'pack'
      ? ['tar', '-C', posix.dirname(path), '-cf', '-', '--', name]
      : ['tar', '-C', path, ...(givesToUser === true ? [] : ['-o']), '-xf', '-'];
  return { stat: await statOf(open, request), run: (upload) => run(open, taskId, args, upload) };
}

async function statOf(open: Open, { taskId, action, path }: CopyRequest): Promise<PathStat> {
  const args = ['stat', ...(action === 'unpack' ? ['-L'] : []), '-c', '%f %s %Y %N', '--', path];
  const chunks: Uint8Array[] = [];
  try {
    // The container's own program answers, and may never stop.
    for await (const bytes of run(open, taskId, args)) if (chunks.push(bytes) >= statChunksMax) break;
  } catch (cause) {
    // Only a complaint of `stat` itself means a missing file: crun uses the same words when the
    // image has no `stat`.
    const complaint = cause instanceof ClusterError && cause.kind === 'invalid' ? cause.message : '';
    if (!/No such file|Not a directory/.test(complaint)) throw cause;
    throw new ClusterError('not_found', noSuchFile, { cause });
  }
  const [, mode, size, seconds, linkTarget = ''] =
    /^(\w+) (\d+) (-?\d{1,12}) .*?(?: -> '?(.*?)'?)?$/s.exec(Buffer.concat(chunks).toString().trimEnd()) ?? [];
  if (mode === undefined) throw invalid("cannot read the output of the container's stat");
  return { mode: Number.parseInt(mode, 16), size: Number(size), changedAt: Number(seconds) * 1_000, linkTarget };
}

/** Runs a command as root and streams its output. Errors: `invalid` with its stderr. */
async function* run(open: Open, taskId: string, args: readonly string[], upload?: Upload): AsyncGenerator<Buffer> {
  const stream = await open();
  const request: ExecRequest = {
    kind: 'exec',
    taskId,
    args,
    env: [],
    user: '0:0',
    directory: '/',
    privileged: false,
    terminal: false,
    input: upload !== undefined,
    output: true,
  };
  let exitCode: number | undefined;
  let complaint = '';
  stream.onMessage((message) => {
    if (message.kind === 'exit') exitCode = message.exitCode;
  });
  stream.send(request);
  upload?.(stream);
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
}
