/**
 * Syncs, tasks and clients leave nothing in the heap. The simulator has fakes for networks, logs
 * and containerd, so this runs their real code.
 */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { writeHeapSnapshot } from 'node:v8';
import { expect, onTestFinished, test } from 'vitest';
import { silentLog } from '../../src/lib/log.ts';
import { realClock, realRandom } from '../../src/lib/real.ts';
import type { AssignedTask } from '../../src/model/messages/assignment.ts';
import type { ContainerdExecutor } from '../../src/worker/containerd/executor.ts';
import { createNamesPart } from '../../src/worker/network/dns/index.ts';
import { desired, endpoint, network, service } from '../../src/worker/network/dns/testing/state.ts';
import { composeDriver } from '../../src/worker/network/driver.ts';
import type { DriverPart } from '../../src/worker/network/parts.ts';
import { busyboxImage, pushImage } from '../fixtures/images.ts';
import { countKinds, listGrowths } from '../support/heap.ts';
import { isAll } from '../support/tier.ts';
import { makeTask, startContainerdHost } from './containerd-host.ts';

/** Each round has one task and one command, and further syncs and followers, which are cheap. */
const rounds = isAll ? 1_000 : 40;
const cheapPerRound = isAll ? 5 : 50;
/** As in the agent, each step has its own. */
const never = () => new AbortController().signal;

async function startTask(executor: ContainerdExecutor, task: AssignedTask) {
  const controller = executor.controller(task, { secret: () => undefined, config: () => undefined });
  await controller.prepare(never());
  await controller.start(never());
  return controller;
}

/** Returns a function that sends the DNS process a new task in place of the last. */
async function startNetworks(stateDir: string): Promise<() => Promise<void>> {
  const options = { stateDir, prefix: 'growth', clock: realClock, random: realRandom, log: silentLog };
  const done = async () => {};
  const kernel: DriverPart = {
    wire: async () => new Map(),
    sync: async () => [],
    unwire: done,
    close: done,
    destroy: done,
  };
  const driver = composeDriver(options, () => ({ host: kernel, overlay: kernel, names: createNamesPart(options) }));
  onTestFinished(() => driver.destroy().then(() => driver.close()));
  await driver.start();
  let version = 0;
  return async () => {
    version += 1;
    const { state } = desired({
      gatewaySubnet: `127.87.${1 + (process.pid % 250)}.0/24`,
      networks: [network('net', ['10.0.1.0/24'])],
      services: [service('web', { net: ['10.0.1.2/24'] })],
      endpoints: [endpoint(`t${version}`, 'web', { net: ['10.0.1.5/24'] })],
    });
    const problems = await driver.apply({ ...state, version });
    if (problems.length > 0) throw new Error(JSON.stringify(problems));
  };
}

/** The client leaves while it waits for a second line. */
async function leaveLog(executor: ContainerdExecutor, taskId: string): Promise<void> {
  const gone = new AbortController();
  const query = { stdout: true, stderr: true, follow: true, tail: -1, since: 0, until: 0 };
  try {
    for await (const lines of executor.logs(taskId, query, gone.signal))
      if (lines.length > 0) setImmediate(() => gone.abort());
  } catch (error) {
    if (!gone.signal.aborted) throw error;
  }
}

async function leaveCommand(executor: ContainerdExecutor, taskId: string): Promise<void> {
  const options = { env: [], user: '', directory: '', privileged: false, terminal: false, input: true, output: true };
  const command = await executor.exec(taskId, { ...options, args: ['sleep', '1000'] });
  command.release();
  await command.exitCode.catch(() => {});
}

test('no kind of object grows with syncs, tasks or clients that leave', async () => {
  const host = await startContainerdHost();
  onTestFinished(() => host.close());
  await pushImage(`http://${host.registry}`, 'library/busybox:latest', await busyboxImage());
  const syslog = createSocket('udp4').bind(0, '127.0.0.1');
  onTestFinished(() => void syslog.close());
  await once(syslog, 'listening');
  const LogDriver = { Name: 'syslog', Options: { 'syslog-address': `udp://127.0.0.1:${syslog.address().port}` } };
  const executor = host.executor();
  const sync = await startNetworks(join(host.directory, 'networks'));
  const lasting = makeTask({ Command: ['sh', '-c', 'echo up; exec sleep 100000'] });
  await startTask(executor, lasting);

  const play = async (count: number): Promise<void> => {
    for (let round = 0; round < count; round++) {
      const controller = await startTask(executor, makeTask({ Command: ['echo', 'done'] }, { LogDriver }));
      await controller.wait(never());
      await controller.remove();
      await leaveCommand(executor, lasting.id);
      for (let at = 0; at < cheapPerRound; at++) await Promise.all([sync(), leaveLog(executor, lasting.id)]);
    }
  };
  await play(rounds / 4);
  const first = writeHeapSnapshot(join(host.directory, 'first'));
  await play(rounds);
  // The first snapshot is read after the last, which would otherwise count its census.
  const listGrown = () => {
    const last = writeHeapSnapshot(join(host.directory, 'last'));
    const [before, after] = [first, last].map((file) => countKinds(readFileSync(file, 'utf8')));
    return listGrowths(before, after).filter(({ growth }) => growth >= rounds / 2);
  };
  // The clean-up of the last round may be under way.
  await expect.poll(listGrown).toEqual([]);
});
