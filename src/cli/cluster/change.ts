import type { Client } from '../../client/index.ts';
import { isKind } from '../../lib/errors.ts';
import type { ClusterSpec } from '../../model/spec.ts';

const attemptsMax = 5;

type Rotations = Omit<Parameters<Client['swarm']['update']>[1], 'version'>;

/**
 * Reads, changes and writes the cluster's settings, and tries again after a conflict. Returns the
 * earlier settings.
 */
export async function changeCluster(
  client: Client,
  change: (spec: ClusterSpec) => ClusterSpec,
  rotations: Rotations = {},
): Promise<ClusterSpec> {
  for (let attempt = 1; ; attempt++) {
    const { Spec, Version } = await client.swarm.inspect();
    try {
      await client.swarm.update(change(Spec), { version: Version.Index, ...rotations });
      return Spec;
    } catch (error) {
      if (!isKind(error, 'conflict') || attempt >= attemptsMax) throw error;
    }
  }
}
