/** `tscluster daemon --halt` when no daemon runs: this process stops the containers. */
import { join } from 'node:path';
import type { Log } from '../../lib/log.ts';
import { realClock, realRandom } from '../../lib/real.ts';
import { Halt } from '../../worker/agent/halt.ts';
import { NodeTasks } from '../../worker/agent/tasks/node-tasks.ts';
import { createFileTaskDb } from '../../worker/agent/tasks/task-db-file.ts';
import { TaskLeases } from '../../worker/agent/tasks/task-leases.ts';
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
  const reporter = { has: () => false, put: () => {}, forget: () => {}, delivered: async () => {} };
  const session = { open: false, describe: async () => {}, send: () => false };
  const clock = realClock;
  // Nobody renews a lease, so an exclusive task has to get its signal when its lease expires.
  const leases = new TaskLeases({ watchdog: executor.watchdog, session: () => session, clock, log });
  const tasks = new NodeTasks({ executor, db, reporter, leases, clock, random: realRandom, log });
  await tasks.resume({ halts: true });
  // This process began with the shutdown, and may have waited for a daemon that has died since.
  const spentMs = process.uptime() * 1000;
  await new Halt({ tasks, session, reporter, proxy: undefined, clock, log }).run(spentMs).finally(() => tasks.close());
}
