/**
 * Embedded tasks have no processes of their own. Each node reports what this process uses, and
 * divides it evenly among its tasks.
 */
import { measureMemory } from '../lib/memory.ts';
import type { Meter } from '../worker/executor/port.ts';

export function processMeter(running: () => readonly string[]): Meter {
  let shareNs = 0;
  let dividedNs = 0;
  const host = () => {
    const { user, system } = process.cpuUsage();
    return { cpuNs: (user + system) * 1_000, workingSetBytes: measureMemory() };
  };
  const task = (taskId: string) => {
    const tasks = running();
    if (!tasks.includes(taskId)) return undefined;
    const { cpuNs, workingSetBytes } = host();
    shareNs += (cpuNs - dividedNs) / tasks.length;
    dividedNs = cpuNs;
    return {
      cpuNs: shareNs,
      workingSetBytes: Math.round(workingSetBytes / tasks.length),
      receivedBytes: 0,
      sentBytes: 0,
    };
  };
  return { host, task, limitsHit: () => ({ throttledNs: 0, oomKills: 0 }) };
}
