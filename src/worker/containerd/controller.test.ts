import { expect, test } from 'vitest';
import { assignedTask } from '../testing/tasks.ts';
import type { ExecutorContext } from './context.ts';
import { ContainerController } from './controller.ts';
import { Status } from './gen/containerd/task.ts';

const never = new AbortController().signal;

/** The controller of a container that an earlier daemon has prepared, and whose shim is slow. */
function adoptSlowContainer() {
  const container = { status: Status.UNKNOWN, pid: 0, starts: 0 };
  const context = {
    stopped: never,
    runtime: {
      process: async () => ({ ...container }),
      start: async () => ++container.starts,
      wait: () => new Promise(() => {}),
    },
    states: { container: async () => ({ ports: [] }), exit: async () => undefined, stop: async () => undefined },
    pauses: { start: (_id: string, _signal: AbortSignal, start: () => Promise<void>) => start() },
    devices: { allowed: [] },
    logOf: () => ({ open: async () => {} }),
    forwardLog() {},
  } as unknown as ExecutorContext;
  const dependencies = { secret: () => undefined, config: () => undefined };
  return { container, controller: new ContainerController(context, assignedTask('t1'), dependencies) };
}

test.each([
  ['is started by the next try', Status.CREATED, 1],
  ['is not started twice', Status.RUNNING, 0],
])('a container whose state containerd does not know does not count as started, and %s', async (_, status, starts) => {
  const { container, controller } = adoptSlowContainer();
  await expect(controller.start(never)).rejects.toMatchObject({ kind: 'unavailable', retryable: true });
  Object.assign(container, { status, pid: 7 });
  await controller.start(never);
  expect([container.starts, (await controller.status())?.pid]).toEqual([starts, 7]);
});
