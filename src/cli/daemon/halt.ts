/** `tscluster daemon --halt`: asks the running daemon, which also tells the managers. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { createClient } from '../../client/index.ts';
import { sleep } from '../../lib/clock.ts';
import { isKind } from '../../lib/errors.ts';
import { realClock } from '../../lib/real.ts';
import { lockDataDir } from '../../node/daemon/data-dir.ts';
import type { DaemonOptions } from '../../node/daemon-options.ts';

/**
 * How often to try. A daemon that is starting or stopping holds the lock of the data directory, but
 * does not answer.
 */
const attemptsMax = 60;
const retryMs = 1_000;

/**
 * Asks the running daemon to halt the containers. Returns false if no daemon runs and there may be
 * containers.
 * Errors: `failed_precondition` if a daemon runs and never answers; those of the daemon.
 */
export async function haltByDaemon({ socket, dataDir }: DaemonOptions): Promise<boolean> {
  for (let attempt = 1; ; attempt++) {
    if (await ask(socket)) return true;
    if (!existsSync(join(dataDir, 'tasks'))) return true;
    try {
      const unlock = await lockDataDir(dataDir);
      await unlock();
      return false;
    } catch (error) {
      if (attempt === attemptsMax || !isKind(error, 'failed_precondition')) throw error;
    }
    await sleep(realClock, retryMs);
  }
}

async function ask(socketPath: string): Promise<boolean> {
  const client = createClient({ socketPath });
  try {
    await client.ping(); // unlike the halt, the ping has a time limit
    await client.halt();
    return true;
  } catch (error) {
    if (isKind(error, 'unavailable')) return false; // no daemon, or one that stops
    throw error;
  } finally {
    client.close();
  }
}
