/** What a seed decides before the first step of its walk: the cluster, and the shape of the service. */
import { between, type Random } from '../../../src/lib/random.ts';
import type { ServiceSpec } from '../../../src/model/spec.ts';
import type { HostTimes } from './hosts.ts';

export const monitorMs = 3_000;
export const deadlineMs = 30_000;

export interface Setting extends HostTimes {
  readonly nodes: readonly string[];
  readonly order: 'start-first' | 'stop-first';
  readonly failureAction: 'pause' | 'rollback';
  readonly delayMs: number;
  readonly mode: 'replicated' | 'global' | 'with a volume';
  readonly needs: 'nothing' | 'a third of a node' | 'a host port';
}

export function pick<T>(random: Random, ...all: readonly T[]): T {
  return all[between(random, 0, all.length - 1)];
}

export function drawSetting(random: Random): Setting {
  const needs = pick(random, 'nothing', 'nothing', 'a third of a node', 'a third of a node', 'a host port');
  return {
    nodes: ['n1', 'n2', 'n3'].slice(0, between(random, 1, 3)),
    // As in Swarm, start-first needs the port twice.
    order: needs === 'a host port' ? 'stop-first' : pick(random, 'start-first', 'start-first', 'stop-first'),
    failureAction: pick(random, 'pause', 'rollback'),
    delayMs: pick(random, 0, 0, 15_000),
    mode: pick(random, 'replicated', 'replicated', 'replicated', 'global', 'with a volume'),
    needs,
    stopMs: pick(random, 0, 2_000, 1.5 * deadlineMs),
    cleanUpMs: pick(random, 0, 0, 0, monitorMs + 1_000),
  };
}

export function countPlacesPerNode({ needs }: Setting): number {
  return { nothing: Number.POSITIVE_INFINITY, 'a third of a node': 3, 'a host port': 1 }[needs];
}

export function buildSpec(
  { order, failureAction, delayMs, mode, needs }: Setting,
  Image: string,
): Partial<ServiceSpec> {
  const config = { Parallelism: 1, Order: order, Monitor: monitorMs * 1e6 };
  const port = { TargetPort: 80, PublishedPort: 80, PublishMode: 'host', Protocol: 'tcp' };
  const Mounts = mode === 'with a volume' ? [{ Type: 'volume', Source: 'data', Target: '/data' }] : [];
  return {
    Labels: { 'tscluster.update.progress-deadline': `${deadlineMs}ms` },
    TaskTemplate: {
      ContainerSpec: { Image, Mounts, StopGracePeriod: 2 * deadlineMs * 1e6 },
      RestartPolicy: { Delay: 2e9 },
      ...(needs === 'a third of a node' && { Resources: { Reservations: { NanoCPUs: 1.3e9 } } }),
    },
    UpdateConfig: { ...config, FailureAction: failureAction, Delay: delayMs * 1e6 },
    RollbackConfig: config,
    ...(mode === 'global' && { Mode: { Global: {} } }),
    ...(needs === 'a host port' && { EndpointSpec: { Ports: [port] } }),
  };
}
