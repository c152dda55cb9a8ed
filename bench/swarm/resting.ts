/** The memory and CPU that three managers use while their services only run. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { must } from '../../test/e2e/hosts.ts';
import { call } from '../../test/e2e/truth.ts';
import { hostMemoryMb, sum, totalMs } from '../processes.ts';
import { createService, removeService, serviceSpec } from './services.ts';
import type { Ground } from './subject.ts';

const names = Array.from({ length: 30 }, (_, at) => `resting${at}`);
/**
 * The last change leaves work behind, such as a collection of the heap, which is no part of the
 * rest.
 */
const settlingMs = 120_000;
const windowMs = 60_000;

/**
 * Gives the memory of a host a minute after ten tasks have started, and its client has listed them.
 */
export async function restAfterDeploy(ground: Ground): Promise<Record<string, number>> {
  const [program = '', ...args] = ground.client;
  await createService(ground, serviceSpec(ground, 'resting', 10));
  await must(program, [...args, '-H', `unix://${ground.leader.socket}`, 'service', 'ls']);
  await pause(windowMs);
  const memory = measureMemoryMb(ground);
  await removeService(ground, 'resting', 10);
  return { memory };
}

/** Gives the figure of the host that uses most. */
function measureMemoryMb({ hosts }: Ground): number {
  return Math.max(...hosts.hosts.map(({ dir }) => hostMemoryMb(`${dir}/data`)));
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
    const before = measureUsedMs();
    await pause(windowMs);
    const resting = (100 * (measureUsedMs() - before)) / windowMs;
    const memoryMb = measureMemoryMb(ground);
    for (const name of names.slice(1)) await call(leader, 'DELETE', `/services/${name}`);
    await removeService(ground, 'resting0', names.length);
    return { resting, 'memory after': memoryMb };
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
