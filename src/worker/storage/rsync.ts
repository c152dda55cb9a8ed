/**
 * One end of an rsync between two nodes. The source is a read-only rsync daemon on its standard
 * input, with the volume as its root. The target pulls from it. Neither opens a port.
 */
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock } from '../../lib/clock.ts';
import type { Transfer } from '../executor/port.ts';
import { removeTree } from '../system/files.ts';
import { noteCopied, outdateChanged, sendChanged } from './changed-files.ts';
import { runConfined } from './confined.ts';
import { boundedSort } from './sort.ts';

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

const serve = 'VOLUME="$(pwd -P)/_data" rsync --server --daemon --config=$config . <&3 >&3';
/** Stands in for ssh. rsync waits for it, so it ends when the source does. */
const relay = 'exec 2>/dev/null 4>&- 5<&0; cat <&5 >&3 & exec cat <&3';
const pull = [
  'rsync --archive --hard-links --acls -XX --numeric-ids --delete --modify-window=-1 --timeout=3600',
  `--blocking-io --rsh "sh -c '${relay}'" "$@" source::volume/ _data/ </dev/null >/dev/null`,
].join(' ');

/** All that rsync's checksums do not cover. The number of inodes stands for the hard links. */
const digest = String.raw`cd _data && {
find . -printf '%p %y %m %U %G %Ts %l' \( -type f -printf ' %s\0' -o -printf '\0' \) | ${boundedSort} -z;
find . -printf '%D %i\n' | ${boundedSort} -u | wc -l; } | sha256sum`.replaceAll('\n', ' ');

/** rsync reads holes as zeros, and only compression keeps those off the network. */
const flags = '--sparse --compress --compress-level=1';
const name = 'rsync';

function buildScript({ sends, isFinal, changes }: Transfer, now: number): string {
  // 23 and 24: files changed or vanished, as they do while a task runs.
  const passed = isFinal ? '0' : '0|23|24';
  // Size and time miss a write through a memory map.
  const withoutList = isFinal ? 'set -- "$@" --checksum' : 'true';
  const withList = sends ? sendChanged(isFinal) : outdateChanged(withoutList);
  return [
    `lists=${name}.lists config=${name}.conf`,
    `set -- ${flags}`,
    changes === undefined ? withoutList : withList,
    // There may be a line for each file.
    `code=$({ { ${sends ? serve : pull}; echo $? >&5; } 2>&1 | sed -n 1,3p >&2; } 5>&1)`,
    `case $code in ${passed}) ;; *) echo "rsync ended with code $code" >&2; exit 1;; esac`,
    'exec 3>&-',
    ...(sends ? [] : ['sync -f _data']),
    ...(sends && !isFinal ? [noteCopied(now)] : []),
    ...(isFinal ? [digest] : []),
  ].join(' && ');
}

/** See `VolumeMoves.transfer`. `folder` has the volume's `_data`. */
export async function rsync(folder: string, transfer: Transfer, clock: Clock): Promise<string> {
  const [lists, configFile] = [join(folder, `${name}.lists`), join(folder, `${name}.conf`)];
  const script = buildScript(transfer, clock.now());
  let result = '';
  const onLine = (line: string) => (result = line);
  const side = transfer.sends ? { lingerMs: complaintMs } : { fills: true };
  let keepsLists = false;
  try {
    if (transfer.changes !== 'sinceLastPass') await removeTree(lists);
    await mkdir(lists, { recursive: true, mode: 0o700 });
    if (transfer.sends) await writeFile(configFile, config);
    await runConfined({ ...transfer, ...side, folder, name, script, onLine, clock });
    keepsLists = transfer.sends && !transfer.isFinal;
    return result;
  } finally {
    await removeTree(configFile);
    if (!keepsLists) await removeTree(lists);
  }
}

/** The source sends its complaints to the target, which gets this time to report them. */
const complaintMs = 1_000;
