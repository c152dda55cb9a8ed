/** Reads a database's folder. A child process does so, because a file server may hang. */

import type { Clock } from '../../../lib/clock.ts';
import { messageOf } from '../../../lib/errors.ts';
import { isTemporaryServer } from '../../../model/volumes/database-servers.ts';
import { runUnqueued } from '../../system/run.ts';

/** A volume with this many files has a database, whatever its image brings. */
export const filesMax = 200;
/** The temporary server of a first start follows `initdb` within this time. */
const initdbSecondsMax = 600;

/**
 * Lists the first files at or below a path. Folders do not count, since an entry point makes some
 * before it checks its settings. An error counts as a file, so that nothing is taken for empty
 * which could not be read.
 */
export async function listFiles(clock: Clock, path: string | undefined): Promise<readonly string[]> {
  if (path === undefined) return [];
  const script = `find -H "$1" -name lost+found -prune -o ! -type d -printf '/%P\\n' 2>&1 | head -n ${filesMax}`;
  return (await runScript(clock, script, path).catch(messageOf)).split('\n').filter((line) => line !== '');
}

/**
 * The last server that has started on the files of a PostgreSQL. `temporary`: the one for the init
 * scripts. `interrupted`: that one, and it never stopped, as it does after the last script.
 */
export type LastServer = 'temporary' | 'interrupted' | 'final';

/**
 * Reads which server has last started in a `PGDATA`. A server records its command line in
 * `postmaster.opts`, and removes `postmaster.pid` when it stops. Undefined: no file shows one.
 */
export async function readLastServer(clock: Clock, folder: string): Promise<LastServer | undefined> {
  const read = (script: string): Promise<string> => runScript(clock, `cd "$1" && ${script}`, folder).catch(() => '');
  const command = (await read('find postmaster.opts -maxdepth 0 -type f -size -64k -exec head -n 1 {} +')).trim();
  if (command === '') return undefined;
  if (!isTemporaryServer(command.replaceAll('"', ''))) return 'final';
  const times = await read("find PG_VERSION postmaster.opts postmaster.pid -maxdepth 0 -type f -printf '%T@ '");
  const [createdAt, startedAt, lockedAt] = times.trim().split(' ');
  // Some entry points start such a server on an old database too, to upgrade it.
  const isFirst = Number(startedAt) - Number(createdAt) < initdbSecondsMax;
  return isFirst && lockedAt !== undefined ? 'interrupted' : 'temporary';
}

function runScript(clock: Clock, script: string, path: string): Promise<string> {
  return runUnqueued('sh', ['-c', script, 'sh', path], { clock });
}
