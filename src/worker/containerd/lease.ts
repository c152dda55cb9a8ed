import type { Clock } from '../../lib/clock.ts';
import { newId } from '../../lib/ids.ts';
import type { Random } from '../../lib/random.ts';
import type { Containerd } from './client.ts';
import { LeasesService, type Resource } from './gen/containerd/leases.ts';

export interface LeaseOptions {
  readonly containerd: Containerd;
  readonly clock: Clock;
  readonly random: Random;
}

const lifeMs = 24 * 3600_000;

/** Runs `work` under a new lease, which protects its resources from garbage collection. */
export async function withLease<T>(
  { containerd, clock, random }: LeaseOptions,
  work: (lease: string) => Promise<T>,
): Promise<T> {
  const id = `tscluster-${newId(random)}`;
  const expire = new Date(clock.now() + lifeMs).toISOString();
  await containerd.call(LeasesService.create, { id, labels: { 'containerd.io/gc.expire': expire } });
  try {
    return await work(id);
  } finally {
    await containerd.call(LeasesService.delete, { id, sync: false }).catch(() => {});
  }
}

/**
 * Adds a blob or snapshot that may exist already. Otherwise the removal of another image could take
 * a shared layer away in the middle of a pull.
 */
export async function addToLease(containerd: Containerd, lease: string, resource: Resource): Promise<void> {
  await containerd.call(LeasesService.addResource, { id: lease, resource });
}
