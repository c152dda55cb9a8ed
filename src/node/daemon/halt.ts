/** `tscluster daemon --halt` when no daemon runs: this process stops the containers. */
import { join } from 'node:path';
import type { Log } from '../../lib/log.ts';
import { realClock, realRandom } from '../../lib/real.ts';
import { NodeTasks } from '../../worker/agent/tasks/node-tasks.ts';
import { createFileTaskDb } from '../../worker/agent/tasks/task-db-file.ts';
import type { Executor } from '../../worker/executor/port.ts';
import type { RouteProxy } from '../../worker/network/network-driver.ts';

/**
 * Stops this node's containers. No manager is told, because the managers already count the node's
 * absence from the daemon's end.
 */
export async function haltAlone(
  executor: Executor,
  proxy: RouteProxy | undefined,
  dataDir: string,
  log: Log,
): Promise<void> {
  await proxy?.announceShutdown();
  const db = createFileTaskDb({ path: join(dataDir, 'tasks') });
  const reporter = { has: () => false, put: () => {}, forget: () => {} };
  const tasks = new NodeTasks({ executor, db, reporter, clock: realClock, random: realRandom, log });
  await tasks.resume({ halts: true });
  await tasks.halt().finally(() => tasks.close());
}
