/** Creates and removes networks. The allocator assigns their addresses. */

import { ClusterError, invalid } from '../../lib/errors.ts';
import { newId } from '../../lib/ids.ts';
import { clusterNetworkOf } from '../../model/cluster/labels.ts';
import { lookup } from '../../model/lookup.ts';
import { isPseudoNetwork } from '../../model/networks/network.ts';
import type { Network } from '../../model/objects.ts';
import { listWaitingUsers } from '../../model/services/next-spec.ts';
import type { NetworkSpec } from '../../model/spec.ts';
import { type Block, formatBlock, overlaps, parseBlock } from '../../model/values/ip.ts';
import { sharedSubnetOption, vxlanIdOption } from '../../model/values/network-options.ts';
import type { ClusterView } from '../../model/view.ts';
import { isLive } from '../../tasks/task.ts';
import type { Handler } from './context.ts';
import { checkNetworkSpec } from './network-spec.ts';

const networksMax = 10_000;

function isPredefined(name: string): boolean {
  return isPseudoNetwork(name) || name === 'ingress';
}

export const createNetwork: Handler<'network.create'> = async ({ store, random }, request) => {
  const spec = { ...request.spec, Labels: request.spec.Labels ?? {}, Driver: request.spec.Driver || 'overlay' };
  if (isPredefined(spec.Name)) {
    throw new ClusterError('permission_denied', `operation is not permitted on predefined ${spec.Name} network`);
  }
  checkNetworkSpec(spec);
  const { id = newId(random) } = request;
  await store.transact((tx) => {
    if (tx.networkByName(spec.Name) !== undefined) {
      throw new ClusterError('already_exists', `network with name ${spec.Name} already exists`);
    }
    if (tx.count('network') >= networksMax) {
      throw new ClusterError('failed_precondition', `too many networks (${networksMax}): remove some first`);
    }
    checkFree(tx, spec);
    tx.create('network', { id, spec });
  });
  return { id, warnings: [] };
};

/**
 * Refuses a spec whose subnets or VXLAN id are in use. Subnets may overlap with those of other
 * networks if the spec allows sharing.
 */
function checkFree(view: ClusterView, spec: NetworkSpec): void {
  const blocks = blocksOf((spec.IPAM?.Config ?? []).map(({ Subnet = '' }) => Subnet));
  const isShared = spec.Options?.[sharedSubnetOption] === 'true';
  const vni = Number(spec.Options?.[vxlanIdOption] ?? 0);
  const { gatewayPools, ingressPool } = clusterNetworkOf(view.cluster());
  checkApart(blocks, blocksOf(gatewayPools), "the cluster's pool for gateways");
  checkApart(blocks, blocksOf([ingressPool]), "the cluster's pool for published ports");
  if (blocks.length === 0 && vni === 0) return;
  for (const other of view.list('network')) {
    if (!isShared) checkApart(blocks, subnetsOf(other), `network ${other.spec.Name}`);
    const taken = other.allocation?.vni ?? Number(other.spec.Options?.[vxlanIdOption] ?? 0);
    if (vni !== 0 && taken === vni) throw invalid(`VXLAN id ${vni} is in use by network ${other.spec.Name}`);
  }
}

function checkApart(blocks: readonly Block[], others: readonly Block[], owner: string): void {
  for (const block of blocks) {
    const other = others.find((one) => overlaps(one, block));
    if (other === undefined) continue;
    throw invalid(
      `invalid pool request: Pool overlaps with other one on this address space: ${formatBlock(block)} overlaps with ${formatBlock(other)} of ${owner}`,
    );
  }
}

const known = new WeakMap<object, readonly Block[]>();

/**
 * Lists the network's allocated subnets, or the subnets in its spec before the allocation. The
 * result is cached, because each new network is compared with all others.
 */
export function subnetsOf({ spec, allocation }: Network): readonly Block[] {
  const key = allocation ?? spec;
  const cached = known.get(key);
  if (cached !== undefined) return cached;
  const given = allocation?.subnets.map(({ subnet }) => subnet);
  const blocks = blocksOf(given ?? (spec.IPAM?.Config ?? []).map(({ Subnet = '' }) => Subnet));
  known.set(key, blocks);
  return blocks;
}

function blocksOf(texts: readonly string[]): readonly Block[] {
  return texts.map(parseBlock).filter((block) => block !== undefined);
}

export const removeNetwork: Handler<'network.remove'> = async ({ store }, request) => {
  await store.transact((tx) => {
    if (isPredefined(request.id)) {
      throw new ClusterError('permission_denied', `${request.id} is a pre-defined network and cannot be removed`);
    }
    const network = lookup(tx, 'network', request.id);
    checkUnused(tx, network.id);
    tx.remove('network', network.id);
  });
  return {};
};

/** Throws if a service or a live task uses the network. Tasks of removed services do not count. */
function checkUnused(view: ClusterView, networkId: string): void {
  for (const service of [...view.servicesUsingNetwork(networkId), ...listWaitingUsers(view, networkId)]) {
    throw new ClusterError('failed_precondition', `network ${networkId} is in use by service ${service.id}`);
  }
  for (const task of view.tasksUsingNetwork(networkId)) {
    if (!isLive(task)) continue;
    if (view.get('service', task.serviceId) === undefined) continue;
    throw new ClusterError('failed_precondition', `network ${networkId} is in use by task ${task.id}`, {
      details: { code: 'in_use_by_task' },
    });
  }
}
