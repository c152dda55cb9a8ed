/** Warns of the servers of `--dns` that a node cannot reach, in the words of a deploy. */
import type { ServiceSpec } from '../../../model/spec.ts';
import { describeClusterServer, warnOfLoopbackServers } from '../../../stack/name-servers.ts';
import type { Context } from '../../context.ts';
import { printWarnings } from '../../output/warnings.ts';

/**
 * Warns of those `servers` in `spec` that a node cannot reach. Never fails, since the change may be
 * stored already.
 */
export async function warnOfNameServers(
  ctx: Context,
  { TaskTemplate: task }: ServiceSpec,
  servers: readonly string[] = [],
): Promise<void> {
  const dns = servers.filter((server) => task.ContainerSpec.DNSConfig?.Nameservers?.includes(server));
  if (dns.length === 0) return;
  const networks = await (await ctx.client()).networks.list().catch(() => []);
  const attached = (task.Networks ?? []).map(({ Target }) => networks.find(({ Id }) => Id === Target)?.Name ?? Target);
  // On the networks `host` and `none`, no node passes queries on.
  if (attached.some((name) => name === 'host' || name === 'none')) return;
  const inCluster = dns.flatMap((server) => describeClusterServer(server, networks) ?? []);
  printWarnings(ctx, { Warnings: [...warnOfLoopbackServers({ dns }), ...inCluster] });
}
