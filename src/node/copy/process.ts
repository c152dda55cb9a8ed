/**
 * The process of one `cp`. It loads all of its code from the host, and then changes its root to the
 * container's, see `worker/containerd/exec/copy-root.ts`. It prints the `PathStat`, and exchanges
 * the archive with the daemon over a socket. It reports a failure as JSON on standard error.
 */

import { once } from 'node:events';
import { lstatSync, readlinkSync, readSync, realpathSync, statSync, writeSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { posix } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { ClusterError, invalid, messageOf, toClusterError } from '../../lib/errors.ts';
import { toByteString, toBytes } from '../../lib/tar.ts';
import type { PathStat } from '../../model/messages/node-stream.ts';
import { noSuchFile } from '../../model/messages/node-stream.ts';
import type { CopyJob } from '../../worker/containerd/exec/copy-root.ts';
import { uncompressed } from '../../worker/system/uncompressed.ts';
import { cannot, hasCode } from './failure.ts';
import { pack } from './pack.ts';
import { unpack } from './unpack.ts';

/** The most links in one path, which is as many as the kernel follows. */
const linksMax = 40;

/**
 * Runs one copy, and exits. The arguments are the job as JSON, and the descriptor that leads to the
 * process that changes the root.
 */
export async function runCopy([text = '', descriptor]: readonly string[]): Promise<void> {
  const call = (line: string) => {
    const answer = Buffer.alloc(1);
    writeSync(Number(descriptor), `${line}\n`);
    if (readSync(Number(descriptor), answer) === 0) throw new Error('the process that changes the root has ended');
    if (answer[0] !== 0) throw Object.assign(new Error(`error ${answer[0]}`), { errno: -Number(answer[0]) });
  };
  try {
    const job = JSON.parse(text) as CopyJob;
    // The error event is ignored, because the copy's reads and writes fail with the same error.
    const socket = connect({ path: job.socket, allowHalfOpen: true }).on('error', () => {});
    await once(socket, 'connect');
    process.umask(0o022);
    call('enter');
    await copy(job, socket, (path, mode, device) => call(`${path.toString('hex')} ${mode} ${device}`));
  } catch (error) {
    const { kind, message } = toClusterError(error);
    writeSync(2, `${JSON.stringify({ kind, message })}\n`);
    process.exit(1);
  }
  process.exit(0);
}

async function copy(job: CopyJob, socket: Socket, mknod: (path: Buffer, mode: number, device: number) => void) {
  const path = toByteString(job.path);
  writeSync(1, `${JSON.stringify(statOf(path, job.action === 'unpack'))}\n`);
  if (job.action === 'pack') await pipeline(pack(path, posix.basename(path) || '/'), socket);
  if (job.action !== 'unpack') return;
  const options = { owner: job.owner, keepsTypes: job.keepsTypes === true, draftName: job.draftName, mknod };
  await unpack(uncompressed(socket), path, options).catch((error: unknown) => {
    if (!hasCode((error as Error).cause, 'EROFS')) throw error;
    const isMounted = job.mounts.some((mount) => `${resolved(path)}/`.startsWith(`${resolved(toByteString(mount))}/`));
    const isRoot = job.hasReadOnlyRoot && !isMounted;
    throw invalid(`${isRoot ? 'container rootfs' : 'mounted volume'} is marked read-only: ${messageOf(error)}`);
  });
}

function statOf(path: string, followsLink: boolean): PathStat {
  try {
    const stats = (followsLink ? statSync : lstatSync)(toBytes(path));
    const linkTarget = stats.isSymbolicLink() ? toBytes(resolved(path)).toString() : '';
    return { mode: stats.mode, size: stats.size, changedAt: Math.floor(stats.mtimeMs), linkTarget };
  } catch (error) {
    if (hasCode(error, 'ENOENT', 'ENOTDIR')) throw new ClusterError('not_found', noSuchFile);
    throw cannot('read', path, error);
  }
}

/**
 * Returns the path to which `path` leads after following all links. As in Docker, the target need
 * not exist.
 */
function resolved(path: string, links = 0): string {
  try {
    return realpathSync.native(toBytes(path), 'latin1');
  } catch (error) {
    if (!hasCode(error, 'ENOENT', 'ENOTDIR') || links > linksMax) return path;
  }
  const folder = resolved(posix.dirname(path), links);
  const own = posix.join(folder, posix.basename(path));
  try {
    return resolved(posix.resolve(folder, readlinkSync(toBytes(own), 'latin1')), links + 1);
  } catch {
    return own;
  }
}
