import type { Clock } from '../../../lib/clock.ts';
import { ClusterError } from '../../../lib/errors.ts';
import { newId } from '../../../lib/ids.ts';
import type { Random } from '../../../lib/random.ts';
import type { Containerd } from '../client.ts';
import { LeasesService, type Resource } from '../gen/containerd/leases.ts';

export interface LeaseOptions {
  readonly containerd: Containerd;
  readonly clock: Clock;
  readonly random: Random;
  /** How long the lease outlives work that failed for a passing reason. */
  readonly lingerMs?: number;
}

const lifeMs = 24 * 3600_000;

/** Runs `work` under a new lease, which protects its resources from garbage collection. */
export async function withLease<T>(
  { containerd, clock, random, lingerMs }: LeaseOptions,
  work: (lease: string) => Promise<T>,
): Promise<T> {
  const id = `tscluster-${newId(random)}`;
  const expire = new Date(clock.now() + lifeMs).toISOString();
  await containerd.call(LeasesService.create, { id, labels: { 'containerd.io/gc.expire': expire } });
  const release = () => containerd.call(LeasesService.delete, { id, sync: false }).catch(() => {});
  try {
    const result = await work(id);
    await release();
    return result;
  } catch (error) {
    if (lingerMs !== undefined && error instanceof ClusterError && error.retryable) clock.timer(lingerMs, release);
    else await release();
    throw error;
  }
}

/**
 * Adds a blob or snapshot to a lease, also one that exists already. Otherwise the removal of
 * another image could take a shared layer away in the middle of a pull.
 */
export async function addToLease(containerd: Containerd, lease: string, resource: Resource): Promise<void> {
  await containerd.call(LeasesService.addResource, { id: lease, resource });
}
