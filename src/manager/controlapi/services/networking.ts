/** Checks the networks and published ports of a service against the rest of the cluster. */

import { ClusterError, invalid, unsupported } from '../../../lib/errors.ts';
import { find } from '../../../model/lookup.ts';
import { hasIngressPorts, isPseudoNetwork } from '../../../model/networks/network.ts';
import { portConflict } from '../../../model/services/port-conflict.ts';
import type { NetworkAttachmentConfig, ServiceSpec } from '../../../model/spec.ts';
import { overlaps } from '../../../model/values/ip.ts';
import { isAlias } from '../../../model/values/names.ts';
import type { ClusterView } from '../../../model/view.ts';
import { subnetsOf } from '../network.ts';

const networksMax = 32;
const aliasesMax = 100;

/**
 * Checks the spec's networks, and returns them by id. Clients send a network's id or, like
 * `docker stack deploy`, its name. The store keeps ids.
 */
export function resolveNetworks(view: ClusterView, spec: ServiceSpec): readonly NetworkAttachmentConfig[] | undefined {
  const wanted = spec.TaskTemplate.Networks;
  if (wanted === undefined) return undefined;
  if (wanted.length > networksMax) throw invalid(`too many networks: ${wanted.length}, at most ${networksMax}`);
  const networks = wanted.map((network) => resolve(view, network));
  const seen = new Set<string>();
  for (const [at, { Target }] of networks.entries()) {
    if (seen.has(Target))
      throw invalid(`service is attached to network ${wanted[at]?.Target ?? Target} more than once`);
    seen.add(Target);
  }
  checkApart(view, [...seen]);
  for (const exclusive of ['host', 'none']) {
    if (seen.has(exclusive)) checkExclusive(exclusive, seen.size, spec);
  }
  return networks;
}

/** Refuses networks whose subnets overlap, because a container cannot be on both. */
function checkApart(view: ClusterView, networkIds: readonly string[]): void {
  const networks = networkIds.flatMap((id) => view.get('network', id) ?? []);
  for (const [at, one] of networks.entries()) {
    const other = networks
      .slice(at + 1)
      .find((next) => subnetsOf(next).some((block) => subnetsOf(one).some((mine) => overlaps(mine, block))));
    if (other === undefined) continue;
    throw invalid(`networks ${one.spec.Name} and ${other.spec.Name} share addresses: a service cannot be on both`);
  }
}

function resolve(view: ClusterView, wanted: NetworkAttachmentConfig): NetworkAttachmentConfig {
  const { Target, Aliases = [] } = wanted;
  if (Target === 'ingress') throw invalid('Service cannot be explicitly attached to the ingress network "ingress"');
  if (Object.keys(wanted.DriverOpts ?? {}).length > 0) throw unsupported('driver options of network attachments are');
  if (isPseudoNetwork(Target)) {
    if (Aliases.length === 0) return wanted;
    throw invalid('network-scoped alias is supported only for containers in user defined networks');
  }
  const network = find(view, 'network', Target);
  if (network === undefined) throw new ClusterError('not_found', `network ${Target} not found`);
  checkAliases(Aliases);
  return { ...wanted, Target: network.id };
}

function checkAliases(aliases: readonly string[]): void {
  if (aliases.length > aliasesMax) throw invalid(`too many network aliases: ${aliases.length}, at most ${aliasesMax}`);
  for (const alias of aliases) {
    if (!isAlias(alias)) {
      throw invalid(`invalid network alias "${alias}": it must be a DNS name`);
    }
  }
}

/**
 * Refuses a spec that combines the network `host` or `none` with other networks, or with ports that
 * cannot be published there.
 */
function checkExclusive(name: string, count: number, { EndpointSpec: endpoint }: ServiceSpec): void {
  if (count > 1) throw invalid(`network "${name}" cannot be combined with other networks`);
  if (hasIngressPorts(endpoint)) {
    const advice = name === 'host' ? 'publish them with mode=host, or ' : '';
    throw invalid(`ports cannot be published in ingress mode on network "${name}": ${advice}use another network`);
  }
  if (name === 'none' && (endpoint?.Ports ?? []).length > 0) {
    throw invalid('ports cannot be published on network "none": use another network');
  }
}

/**
 * Refuses a spec that publishes a port which is in use. `serviceId` is absent for a new service.
 */
export function checkPortsFree(view: ClusterView, spec: ServiceSpec, serviceId?: string): void {
  const conflict = portConflict(view, spec, serviceId);
  if (conflict !== undefined) throw invalid(conflict, { code: 'port_in_use' });
}
