/**
 * One end of an rsync between two nodes. The source is a read-only rsync daemon on its standard
 * input, with the volume as its root. The target pulls from it. Neither opens a port.
 */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { makeFolder } from '../../lib/atomic-file.ts';
import type { Clock } from '../../lib/clock.ts';
import type { Transfer } from '../executor/port.ts';
import { embed } from '../system/embedded.ts';
import { removeTree } from '../system/files.ts';
import { isDiskFull } from '../system/full-disk.ts';
import type { Word } from '../system/shell.ts';
import { commonFunctions, formatSettledAt } from './changed-files.ts';
import { runConfined } from './confined.ts';
import { withScratch } from './scratch.ts';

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

const script = embed('src/worker/storage/embedded/move.sh');
const name = 'rsync';
const [listsName, configName] = [`${name}.lists`, `${name}.conf`];

function buildArguments({ sends, isFinal, changes }: Transfer, configFile: string, now: number): readonly Word[] {
  const [action, pass] = [sends ? 'send' : 'receive', isFinal ? 'final' : 'early'];
  const exchangesList = String(changes !== undefined);
  return [action, pass, exchangesList, formatSettledAt(now), listsName, configFile, commonFunctions];
}

/**
 * Runs this node's end of a transfer: see `VolumeMoves.transfer`. `folder` has the volume's
 * `_data`. The source needs no room on its disk.
 */
export async function rsync(folder: string, transfer: Transfer, clock: Clock): Promise<string> {
  const lists = join(folder, listsName);
  let result = '';
  const onLine = (line: string) => (result = line);
  const side = transfer.sends ? { lingerMs: complaintMs } : { fills: true };
  let keepsLists = false;
  try {
    if (transfer.changes !== 'sinceLastPass') await removeTree(lists);
    await makeFolder(lists, 0o700).catch((error: unknown) => {
      // A source without lists has the target compare all files.
      if (!transfer.sends || !isDiskFull(error)) throw error;
    });
    await withScratch(join(folder, configName), async (scratch) => {
      const configFile = join(scratch, configName);
      await writeFile(configFile, config);
      const args = buildArguments(transfer, configFile, clock.now());
      await runConfined({ ...transfer, ...side, folder, name, script, args, onLine, clock });
    });
    keepsLists = transfer.sends && !transfer.isFinal;
    return result;
  } finally {
    if (!keepsLists) await removeTree(lists);
  }
}

/** The source sends its complaints to the target, which gets this time to report them. */
const complaintMs = 1_000;
