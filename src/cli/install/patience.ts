/** Daemons restart and managers elect while `install` works, so it repeats its questions. */
import type { ApiNode, Client } from '../../client/index.ts';
import { type Clock, sleep } from '../../lib/clock.ts';
import { ClusterError, isKind } from '../../lib/errors.ts';
import { quorumObstacles } from './plan.ts';

/** The time limit of one step, which is as long as systemd gives the daemon to start. */
const stepLimitMs = 300_000;
const pauseMs = 500;

export function notYet(reason: string): ClusterError {
  return new ClusterError('unavailable', reason);
}

export function mayPass(error: unknown): boolean {
  return isKind(error, 'unavailable') || isKind(error, 'deadline');
}

/**
 * Repeats `ask` while it fails with an error that may pass. After `limitMs`, throws the last error.
 */
export async function patiently<T>(clock: Clock, ask: () => Promise<T>, limitMs = stepLimitMs): Promise<T> {
  const endsAt = clock.monotonic() + limitMs;
  for (;;) {
    try {
      return await ask();
    } catch (error) {
      if (!mayPass(error) || clock.monotonic() > endsAt) throw error;
    }
    await sleep(clock, pauseMs);
  }
}

/** Lists the nodes. Errors: `unavailable` unless all managers follow a leader. */
export async function steadyNodes(manager: Client): Promise<readonly ApiNode[]> {
  const nodes = await manager.nodes.list();
  const obstacles = quorumObstacles(nodes);
  if (obstacles.length > 0) throw notYet(obstacles.join('\n'));
  return nodes;
}
