/** Converts container usage to the `docker stats` format. Pure. */

import { defined } from '../../lib/defined.ts';
import type { Usage } from '../../model/messages/node-stream.ts';
import type { Task } from '../../model/objects.ts';
import { cpuLimitOf } from '../../model/schedules/autoscale.ts';
import { containerId } from '../../tasks/container-id.ts';
import { taskName } from '../../tasks/name.ts';
import { time } from '../common.ts';
import { never } from './convert.ts';

/**
 * Converts a sample of usage. `before` is the previous sample: the client shows the difference
 * between the two. Without `usage`, the container has ended.
 */
export function containerStats(task: Task, usage: Usage | undefined, before: Usage | undefined) {
  return {
    id: containerId(task.id),
    name: `/${taskName(task)}`,
    read: usage === undefined ? never : time(usage.at),
    preread: before === undefined ? never : time(before.at),
    cpu_stats: cpuStats(usage),
    precpu_stats: cpuStats(before),
    ...defined({ cpu_limit: cpuLimitOf(task.spec) || undefined }),
    ...(usage === undefined ? { memory_stats: {}, pids_stats: {}, blkio_stats: {} } : otherStats(usage)),
  };
}

function cpuStats(usage: Usage | undefined) {
  if (usage === undefined) return { cpu_usage: { total_usage: 0 } };
  const { cpuNs, hostCpuNs, hostCpus, throttling } = usage;
  const throttled = throttling && {
    periods: throttling.periods,
    throttled_periods: throttling.throttledPeriods,
    throttled_time: throttling.throttledNs,
  };
  return {
    cpu_usage: { total_usage: cpuNs },
    system_cpu_usage: hostCpuNs,
    online_cpus: hostCpus,
    ...defined({ throttling_data: throttled }),
  };
}

function otherStats(usage: Usage) {
  return {
    memory_stats: {
      usage: usage.memoryBytes,
      limit: usage.memoryLimitBytes,
      stats: { inactive_file: usage.inactiveFileBytes },
    },
    pids_stats: { current: usage.processes },
    blkio_stats: {
      io_service_bytes_recursive: [
        { op: 'read', value: usage.readBytes },
        { op: 'write', value: usage.writtenBytes },
      ],
    },
    networks: { eth0: { rx_bytes: usage.receivedBytes, tx_bytes: usage.sentBytes } },
  };
}
