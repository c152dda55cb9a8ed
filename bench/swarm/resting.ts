/** The memory and CPU that three managers use while their services only run. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { must } from '../../test/e2e/hosts.ts';
import { call } from '../../test/e2e/truth.ts';
import { measureHostMemory, sum, totalMs } from '../processes.ts';
import { median } from './report.ts';
import { createService, removeService, serviceSpec } from './services.ts';
import type { Ground } from './subject.ts';

const names = Array.from({ length: 30 }, (_, at) => `resting${at}`);
/**
 * The last change leaves work behind, such as a collection of the heap, which is no part of the
 * rest.
 */
const settlingMs = 120_000;
/** V8 may still collect 160 s after the last work. The median of six windows leaves that out. */
const windows = { count: 6, ms: 20_000 };
/** The memory after the load is read after so many windows: three minutes after the last change. */
const windowsBeforeMemory = 3;

/**
 * Gives the memory of a host a minute after ten tasks have started, and its client has listed them.
 */
export async function restAfterDeploy(ground: Ground): Promise<Record<string, number>> {
  const [program = '', ...args] = ground.client;
  await createService(ground, serviceSpec(ground, 'resting', 10));
  await must(program, [...args, '-H', `unix://${ground.leader.socket}`, 'service', 'ls']);
  await pause(60_000);
  const memory = measureMemory(ground, 'memory');
  await removeService(ground, 'resting', 10);
  return memory;
}

/** Gives the total and the anonymous memory of the host that uses most, as figures of this case. */
function measureMemory({ hosts }: Ground, name: string): Record<string, number> {
  const { totalMb, anonymousMb } = hosts.hosts
    .map(({ dir }) => measureHostMemory(`${dir}/data`))
    .reduce((most, one) => (one.totalMb > most.totalMb ? one : most));
  return { [name]: totalMb, [`${name} anonymous`]: anonymousMb };
}

/**
 * Gives the share of a core, in per cent, of all three daemons with their programs, and then a
 * host's memory.
 */
export async function restWithServices(ground: Ground): Promise<Record<string, number>> {
  const { leader, hosts, orchestrator } = ground;
  const measureUsedMs = () => sum(hosts.hosts.map(({ pid }) => totalMs(pid)));
  const stopNotifying = orchestrator === 'tscluster' ? await startNotifying(ground) : undefined;
  try {
    for (const name of names) await createService(ground, serviceSpec(ground, name, 1));
    await pause(settlingMs);
    const shares: number[] = [];
    let memory = {};
    while (shares.length < windows.count) {
      const before = measureUsedMs();
      await pause(windows.ms);
      shares.push((100 * (measureUsedMs() - before)) / windows.ms);
      if (shares.length === windowsBeforeMemory) memory = measureMemory(ground, 'memory after');
    }
    for (const name of names.slice(1)) await call(leader, 'DELETE', `/services/${name}`);
    await removeService(ground, 'resting0', names.length);
    return { resting: median(shares) ?? 0, ...memory };
  } finally {
    await stopNotifying?.();
  }
}

/** Turns notifications on, which Swarm does not have. Returns the function that turns them off. */
async function startNotifying({ leader, hosts }: Ground): Promise<() => Promise<void>> {
  const receiver = createServer((_, response) => response.end()).unref();
  await once(receiver.listen(0, hosts.outside), 'listening');
  const { port } = receiver.address() as AddressInfo;
  await leader.ok(['secret', 'create', 'receiver', '-'], `http://${hosts.outside}:${port}/`);
  await leader.ok(['update', '--notify', 'receiver']);
  return async () => {
    await leader.ok(['update', '--notify', '']);
    receiver.close();
  };
}
