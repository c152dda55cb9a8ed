import { ClusterError, invalid } from '../../lib/errors.ts';
import { checkBackupSettings } from '../../model/backups/schedule.ts';
import { addedAddressPools, addressPoolsLabel, addressPoolsMax } from '../../model/cluster/labels.ts';
import { checkClusterSpec } from '../../model/cluster/spec.ts';
import { defaultClusterSpec } from '../../model/defaults.ts';
import type { ControlRequest } from '../../model/messages/control.ts';
import { defaultClusterNetwork } from '../../model/networks/network.ts';
import type { Cluster } from '../../model/objects.ts';
import { type Block, formatBlock, overlaps, parseBlock } from '../../model/values/ip.ts';
import { checkBackupSecretUnused, deriveBackupStatus } from './backups.ts';
import { type ControlApiOptions, checkVersion, type Handler } from './context.ts';
import { checkSecretSettings } from './secret-settings.ts';

export const updateCluster: Handler<'cluster.update'> = async (options, request) => {
  const { store, makeJoinToken, changeRoot } = options;
  const { spec } = request;
  await store.transact((tx) => {
    const cluster = tx.cluster();
    if (cluster === undefined) throw new ClusterError('not_found', 'cluster not found');
    checkVersion(cluster, request.version);
    checkClusterSpec(spec, cluster.spec);
    checkSecretSettings(tx, spec.Labels ?? {});
    checkBackupSettings(spec.Labels ?? {});
    checkBackupSecretUnused(tx, spec.Labels ?? {});
    checkAddressPools({ ...cluster, spec });
    const tokens = cluster.rootCa.joinTokens;
    const joinTokens = {
      worker: request.rotateWorkerToken ? makeJoinToken(cluster.rootCa.certPem) : tokens.worker,
      manager: request.rotateManagerToken ? makeJoinToken(cluster.rootCa.certPem) : tokens.manager,
    };
    const isRotated = request.root !== undefined || spec.CAConfig.ForceRotate !== cluster.spec.CAConfig.ForceRotate;
    const rootCa = isRotated ? changeRoot(cluster.rootCa, request.root, tx.now) : cluster.rootCa;
    const { meta: _, unlockKey, unlockKeyAt = tx.now, ...draft } = cluster;
    const key = nextUnlockKey(unlockKey, request, options);
    const lock = key === undefined ? {} : { unlockKey: key, unlockKeyAt: key === unlockKey ? unlockKeyAt : tx.now };
    tx.update('cluster', {
      ...draft,
      ...lock,
      ...deriveBackupStatus(cluster, spec.Labels ?? {}, tx.now),
      spec,
      rootCa: { ...rootCa, joinTokens },
      longestCertExpiry: longestCertExpiry(cluster),
    });
  });
  return {};
};

function nextUnlockKey(
  now: string | undefined,
  { spec, rotateUnlockKey }: ControlRequest<'cluster.update'>,
  { makeUnlockKey }: ControlApiOptions,
): string | undefined {
  if (spec.EncryptionConfig.AutoLockManagers) return rotateUnlockKey ? makeUnlockKey() : (now ?? makeUnlockKey());
  if (rotateUnlockKey) throw invalid('cannot rotate because autolock is not turned on');
  return undefined;
}

export const testNotify: Handler<'cluster.testNotify'> = async ({ notifier }) => {
  if (notifier === undefined)
    throw new ClusterError('failed_precondition', 'a cluster of "tscluster dev" sends no messages');
  return { accepted: await notifier.test() };
};

export const showUnlockKey: Handler<'cluster.unlockKey'> = async ({ store }) => ({
  unlockKey: store.view.cluster()?.unlockKey ?? '',
});

/**
 * Returns the longest lifetime of any certificate so far. The first node's certificate always has
 * the default lifetime.
 */
export function longestCertExpiry({ spec, longestCertExpiry: before = 0 }: Cluster): number {
  return Math.max(before, spec.CAConfig.NodeCertExpiry, defaultClusterSpec.CAConfig.NodeCertExpiry);
}

/**
 * Checks the address pools that the cluster's label adds. Removing a pool from the label needs no
 * check, because networks keep their subnets.
 */
function checkAddressPools(cluster: Cluster): void {
  const pools = addedAddressPools(cluster.spec.Labels);
  if (pools.length > addressPoolsMax) throw invalid(`label ${addressPoolsLabel}: at most ${addressPoolsMax} pools`);
  const { addressPools, subnetSize, gatewayPools, ingressPool } = cluster.network ?? defaultClusterNetwork;
  const others = [...addressPools, ...gatewayPools, ingressPool];
  for (const pool of pools) {
    const block = parseBlock(pool);
    if (block?.family !== 4) throw invalid(`label ${addressPoolsLabel}: "${pool}" is no IPv4 block such as 10.0.0.0/8`);
    if (formatBlock(block) !== pool)
      throw invalid(`label ${addressPoolsLabel}: "${pool}" should be ${formatBlock(block)}`);
    if (block.prefix > subnetSize) {
      throw invalid(`label ${addressPoolsLabel}: "${pool}" is smaller than one subnet (/${subnetSize})`);
    }
    const other = others.find((one) => overlap(one, block));
    if (other !== undefined) throw invalid(`label ${addressPoolsLabel}: "${pool}" overlaps with ${other}`);
    others.push(pool);
  }
}

function overlap(text: string, block: Block): boolean {
  const other = parseBlock(text);
  return other !== undefined && overlaps(other, block);
}
