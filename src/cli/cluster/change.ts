import type { Client } from '../../client/index.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { retryOnConflict } from '../conflict.ts';

type Options = Omit<Parameters<Client['swarm']['update']>[1], 'version'>;

/**
 * Reads, changes and writes the cluster's settings, and tries again after a conflict. Returns the
 * earlier settings.
 */
export async function changeCluster(
  client: Client,
  change: (spec: ClusterSpec) => ClusterSpec,
  options: Options = {},
): Promise<ClusterSpec> {
  return retryOnConflict(async () => {
    const { Spec, Version } = await client.swarm.inspect();
    await client.swarm.update(change(Spec), { version: Version.Index, ...options });
    return Spec;
  });
}
