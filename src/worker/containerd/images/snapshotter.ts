/** The snapshotter: the plugin of containerd that unpacks images. */
import { ClusterError } from '../../../lib/errors.ts';
import type { Containerd } from '../client.ts';
import { IntrospectionService } from '../gen/containerd/introspection.ts';

/**
 * Chooses the snapshotter: `wanted`, or by default overlayfs where it works and native elsewhere.
 * Errors: `failed_precondition`, with containerd's reason.
 */
export async function chooseSnapshotter(containerd: Containerd, wanted: string | undefined): Promise<string> {
  const filters = ['type==io.containerd.snapshotter.v1'];
  const { plugins } = await containerd.call(IntrospectionService.plugins, { filters });
  const usable = plugins.filter(({ initErr }) => initErr === undefined).map(({ id }) => id);
  const candidates = wanted === undefined ? ['overlayfs', 'native'] : [wanted];
  const chosen = candidates.find((name) => usable.includes(name));
  if (chosen !== undefined) return chosen;
  const reason = plugins.find(({ id }) => id === candidates[0])?.initErr?.message ?? 'containerd does not have it';
  const advice =
    usable.length === 0 ? 'See the log of containerd' : `Set --snapshotter to ${usable.sort().join(' or ')}`;
  throw new ClusterError('failed_precondition', `Cannot use snapshotter "${candidates[0]}": ${reason}. ${advice}`);
}
