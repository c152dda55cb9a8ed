/**
 * Runs restic once, and passes its bytes. The credentials are in no file and on no command line.
 */

import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdtemp } from 'node:fs/promises';
import { createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { abortable } from '../../../lib/abortable.ts';
import { type Clock, sleep } from '../../../lib/clock.ts';
import { ClusterError, type ErrorKind, messageOf } from '../../../lib/errors.ts';
import { adaptToOldRestic, type ResticEnv } from '../../../model/backups/restic-env.ts';
import { formatDuration } from '../../../model/values/duration.ts';
import { embed } from '../../../worker/system/embedded.ts';
import { removeTree } from '../../../worker/system/files.ts';
import { gather, gatheredBytes } from '../../../worker/system/gather.ts';
import { findProgram, notInstalled } from '../../../worker/system/programs.ts';
import { type Running, start } from '../../../worker/system/run.ts';
import { Complaints } from './failure-reason.ts';

export interface ResticCall {
  readonly args: readonly string[];
  readonly input?: AsyncIterable<Uint8Array>;
  /** The call fails when no byte has passed for this long. */
  readonly quietMaxMs: number;
  /**
   * Set if restic's own reading counts as progress too, because it fetches all snapshots, indexes
   * or locks without any output.
   */
  readonly readsSilently?: true;
  readonly isNice?: true;
  /** If absent, restic uses no cache. */
  readonly cacheDir?: string | undefined;
  /** Receives restic's complaints, if it has succeeded in spite of any. */
  readonly onComplaint?: (text: string) => void;
  readonly signal: AbortSignal;
}

const wrapper = embed('src/node/recovery/embedded/run-restic.pl');

/** Matches the daemon's environment variables that restic inherits. */
const inherited = /^(PATH|HOME|TMPDIR|SSL_CERT_(FILE|DIR)|(HTTPS?|NO)_PROXY)$/i;
/**
 * When the process is killed: after the time that the wrapper itself gives an interrupted restic.
 */
const killAfterMs = 7_000;
/**
 * The limits for counting restic's reading as progress. An idle or retrying restic reads less than
 * `bytesMin` between two looks. `maxMs` bounds a restic that never ends.
 */
const reading = { bytesMin: 16_384, looksPerLimit: 4, maxMs: 3_600_000 };

/**
 * Runs restic, and yields its standard output. Errors: `deadline`, `failed_precondition`; those of
 * `input` and `signal`.
 */
export async function* runRestic(env: ResticEnv, call: ResticCall, clock: Clock): AsyncGenerator<Buffer> {
  if (findProgram('restic') === undefined) throw new ClusterError('failed_precondition', notInstalled('restic'));
  const complaints = new Complaints(env);
  const failed = (kind: ErrorKind, why: string) =>
    new ClusterError(kind, `restic: ${[complaints.text, why].filter(Boolean).join('; ')}`);
  const ended = new AbortController();
  const signal = AbortSignal.any([call.signal, ended.signal]);
  const quiet = watchQuiet(clock, call.quietMaxMs, () =>
    ended.abort(failed('deadline', `no progress for ${formatDuration(call.quietMaxMs * 1e6)}`)),
  );
  try {
    const { socket, running } = await connect(call, (line) => complaints.add(line), { clock, signal });
    if (call.readsSilently) watchReading(running, call.quietMaxMs, quiet.reset, { clock, signal }).catch(() => {});
    feed(socket, env, call.input, quiet.reset).catch((error: unknown) => ended.abort(error));
    try {
      for await (const bytes of gather(socket)) {
        yield bytes;
        quiet.reset();
      }
    } catch {
      // restic has left input unread, or has to stop. Its exit or the signal says why.
    }
    await abortable(running.ended, signal).catch((cause: unknown) => {
      signal.throwIfAborted();
      throw failed('failed_precondition', complaints.text === '' ? messageOf(cause) : '');
    });
    signal.throwIfAborted();
    if (complaints.text !== '') call.onComplaint?.(complaints.text);
  } finally {
    quiet.cancel();
    ended.abort();
  }
}

/**
 * Starts restic through its wrapper, and returns the socket to the wrapper. restic stops when
 * `signal` aborts.
 */
async function connect(
  { args, isNice, cacheDir }: ResticCall,
  onLine: (line: string) => void,
  { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
): Promise<{ readonly socket: Socket; readonly running: Running }> {
  // Only root may enter the socket's folder, and in `/dev/shm` a full disk does not prevent its
  // creation.
  const folder = await mkdtemp(join(existsSync('/dev/shm') ? '/dev/shm' : tmpdir(), 'tscluster-restic-'));
  const server = createServer({ allowHalfOpen: true, highWaterMark: gatheredBytes });
  try {
    const path = join(folder, 'socket');
    await once(server.listen(path), 'listening');
    signal.throwIfAborted();
    const cache = cacheDir === undefined ? '--no-cache' : `--cache-dir=${cacheDir}`;
    const running = start('perl', ['-e', wrapper, path, isNice ? '19' : '0', cache, ...args], onLine);
    signal.addEventListener('abort', () => {
      const cancel = clock.timer(killAfterMs, running.kill);
      running.ended.then(cancel, cancel);
    });
    const connected = once(server, 'connection', { signal });
    const [socket] = (await abortable(Promise.race([connected, running.ended.then(() => connected)]), signal)) as [
      Socket,
    ];
    socket.on('error', () => {});
    signal.addEventListener('abort', () => socket.destroy());
    return { socket, running };
  } finally {
    server.close();
    void removeTree(folder).catch(() => {});
  }
}

async function feed(socket: Socket, env: ResticEnv, input: ResticCall['input'], onProgress: () => void): Promise<void> {
  const send = (bytes: Uint8Array) => {
    const length = Buffer.alloc(4);
    length.writeUInt32BE(bytes.length);
    socket.cork();
    socket.write(length);
    const sent = new Promise((resolve) => socket.write(bytes, resolve));
    socket.uncork();
    return sent;
  };
  const own = Object.entries(process.env).filter(([name]) => inherited.test(name));
  await send(Buffer.from([...own, ...Object.entries(adaptToOldRestic(env))].flat().join('\0')));
  for await (const bytes of input ?? []) {
    if (bytes.length > 0) await send(bytes);
    if (socket.destroyed) return;
    onProgress();
  }
  await send(new Uint8Array());
}

function watchQuiet(clock: Clock, limitMs: number, ring: () => void): { reset(): void; cancel(): void } {
  let dueAt = clock.monotonic() + limitMs;
  const look = () => {
    if (clock.monotonic() >= dueAt) ring();
    else cancel = clock.timer(Math.ceil(dueAt - clock.monotonic()), look);
  };
  let cancel = clock.timer(limitMs, look);
  return { reset: () => void (dueAt = clock.monotonic() + limitMs), cancel: () => cancel() };
}

async function watchReading(
  running: Running,
  quietMaxMs: number,
  onProgress: () => void,
  { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
): Promise<void> {
  let before = 0;
  for (const end = clock.monotonic() + reading.maxMs; clock.monotonic() < end;) {
    await sleep(clock, quietMaxMs / reading.looksPerLimit, signal);
    // See proc_pid_io(5). The other counters also move while restic only waits.
    const counts = [...(await running.activity()).matchAll(/rchar: (\d+)/g)];
    const bytes = counts.reduce((sum, [, count]) => sum + Number(count), 0);
    if (bytes - before >= reading.bytesMin) onProgress();
    before = bytes;
  }
}
