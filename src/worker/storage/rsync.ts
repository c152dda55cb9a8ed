/**
 * One end of an rsync between two nodes. The source is a read-only rsync daemon on its standard
 * input, with the volume as its root. The target pulls from it. Neither opens a port.
 */
import { once } from 'node:events';
import { open, statfs, writeFile } from 'node:fs/promises';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { type Clock, sleep } from '../../lib/clock.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import type { Transfer } from '../executor/port.ts';
import { removeTree } from '../system/files.ts';
import { start } from '../system/run.ts';

/**
 * Runs a command in the volume's folder, with the daemon's socket as descriptor 3. A container may
 * swap a folder for a link at any time, so on this private mount the kernel follows no link, opens
 * no device and runs no code. `mount_setattr` (442) does that since Linux 5.14, while `mount` of
 * Ubuntu 22.04 may not know the option. The lock waits for the rsync of a daemon that died.
 */
const confined = String.raw`
use Socket;
$^F = 4;
chdir shift or die "chdir: $!\n";
socket(my $link, AF_UNIX, SOCK_STREAM, 0) or die "socket: $!\n";
fileno $link == 3 and connect($link, pack_sockaddr_un('rsync.sock')) or die "connect: $!\n";
open(my $lock, '<', '.') or die "open: $!\n";
flock($lock, 2) or die "flock: $!\n";
system('mount', '-i', '--bind', '_data', '_data') == 0 or exit 1;
my ($data, $attributes) = ('_data', pack 'Q4', 0x20000e, 0, 0, 0);
syscall(442, -100, $data, 0, $attributes, 32) == 0 or die "moving a volume needs Linux 5.14: $!\n";
exec @ARGV or die "exec: $!\n";`.replaceAll('\n', ' ');

/** `%VOLUME%` is rsync's way to read a variable, so the path needs no quoting. */
const config = `log file = /dev/null
reverse lookup = no
[volume]
path = %VOLUME%
use chroot = yes
read only = yes
uid = 0
gid = 0
numeric ids = yes
munge symlinks = no
`;

const serve = 'VOLUME="$(pwd -P)/_data" rsync --server --daemon --config=rsync.conf . <&3 >&3';
/** Stands in for ssh. rsync waits for it, so it ends when the source does. */
const relay = 'exec 2>/dev/null 4>&- 5<&0; cat <&5 >&3 & exec cat <&3';
const pull = [
  'rsync --archive --hard-links --acls -XX --sparse --numeric-ids --delete --modify-window=-1 --timeout=3600',
  `--blocking-io --rsh "sh -c '${relay}'" "$@" source::volume/ _data/ </dev/null >/dev/null`,
].join(' ');

/** All that rsync's checksums do not cover. The number of inodes stands for the hard links. */
const digest = String.raw`cd _data && {
find . -printf '%p %y %m %U %G %Ts %l' \( -type f -printf ' %s\0' -o -printf '\0' \) | sort -z;
find . -printf '%D %i\n' | sort -u | wc -l; } | sha256sum`.replaceAll('\n', ' ');

function scriptOf({ sends, isFinal }: Transfer): string {
  // 23 and 24: files changed or vanished, as they do while a task runs.
  const passed = isFinal ? '0' : '0|23|24';
  return [
    // There may be a line for each file.
    `code=$({ { ${sends ? serve : pull}; echo $? >&5; } 2>&1 | sed -n 1,3p >&2; } 5>&1)`,
    `case $code in ${passed}) ;; *) echo "rsync ended with code $code" >&2; exit 1;; esac`,
    'exec 3>&-',
    ...(sends ? [] : ['sync -f _data']),
    ...(isFinal ? [digest] : []),
  ].join(' && ');
}

/** See `VolumeMoves.transfer`. `folder` has the volume's `_data`. */
export async function rsync(folder: string, transfer: Transfer, clock: Clock): Promise<string> {
  const ended = new AbortController();
  const signal = AbortSignal.any([transfer.signal, ended.signal]);
  let output: Promise<void> | undefined;
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    output = connect(socket, transfer, signal);
  });
  // The path of a socket has at most 107 bytes.
  const handle = await open(folder);
  try {
    await removeTree(join(folder, 'rsync.sock'));
    if (transfer.sends) await writeFile(join(folder, 'rsync.conf'), config);
    await once(server.listen(`/proc/self/fd/${handle.fd}/rsync.sock`), 'listening');
    signal.throwIfAborted();
    // Size and time miss a write through a memory map, so the last pass reads every file.
    const script = ['sh', '-c', scriptOf(transfer), 'sh', ...(transfer.isFinal ? ['--checksum'] : [])];
    let result = '';
    const running = start('unshare', ['--mount', 'perl', '-e', confined, folder, ...script], (line) => (result = line));
    signal.addEventListener('abort', running.kill);
    if (!transfer.sends) watchRoom(folder, clock, signal).catch((error: unknown) => ended.abort(error));
    await running.ended.catch(async (cause: unknown) => {
      signal.throwIfAborted();
      // The source sends its complaints to the target, which gets the time to report them.
      if (transfer.sends) await sleep(clock, complaintMs, signal);
      throw new ClusterError('failed_precondition', messageOf(cause).replaceAll('\n', '; '), { cause });
    });
    signal.throwIfAborted();
    await output;
    return result;
  } finally {
    ended.abort();
    server.close();
    await handle.close();
    await removeTree(join(folder, 'rsync.conf'));
  }
}

const complaintMs = 1_000;

/** Resolves when rsync's output is sent. Never rejects: rsync's exit says what failed. */
async function connect(socket: Socket, { input, write }: Transfer, signal: AbortSignal): Promise<void> {
  const hangUp = () => void socket.destroy();
  socket.on('error', hangUp);
  if (signal.aborted) return hangUp();
  signal.addEventListener('abort', hangUp);
  const feed = async () => {
    for await (const bytes of input) await new Promise((resolve) => socket.write(bytes, resolve));
    socket.end();
  };
  const drain = async () => {
    for await (const bytes of socket) await write(bytes as Uint8Array);
  };
  feed().catch(hangUp);
  await drain().catch(hangUp);
  await write(new Uint8Array()).catch(hangUp);
}

/** A full disk would stop the target's daemon and harm its tasks. */
const reserveBytesMax = 1e9;
const roomCheckMs = 250;

/** Errors: `failed_precondition` unless `bytes` more leave a reserve on the disk. */
export async function checkRoom(folder: string, bytes: number): Promise<void> {
  const { bavail, blocks, bsize } = await statfs(folder);
  const [free, needed] = [bavail * bsize, bytes + Math.min(reserveBytesMax, (blocks * bsize) / 20)];
  if (free >= needed) return;
  const text = `its disk is too full: ${Math.floor(free / 1e6)} MB are free, and ${Math.ceil(needed / 1e6)} MB are needed`;
  throw new ClusterError('failed_precondition', text);
}

async function watchRoom(folder: string, clock: Clock, signal: AbortSignal): Promise<never> {
  for (;;) {
    await sleep(clock, roomCheckMs, signal);
    await checkRoom(folder, 0);
  }
}
