import { clusterNetworkOf } from '../../model/cluster/labels.ts';
import type { ApiTlsInfo } from '../../model/messages/api-types.ts';
import { dataPathOf, isChanging } from '../../model/networks/data-path.ts';
import type { Cluster, RootCa } from '../../model/objects.ts';
import { issuerOfRoot } from '../../pki/facts.ts';
import { head, time } from '../common.ts';

export function convertCluster(cluster: Cluster) {
  const { addressPools, subnetSize, dataPathPort, gatewayPools, ingressPool } = clusterNetworkOf(cluster);
  const order = dataPathOf(cluster);
  return {
    ...head(cluster),
    Spec: cluster.spec,
    TLSInfo: tlsInfo(cluster.rootCa),
    RootRotationInProgress: cluster.rootCa.rotation !== undefined,
    DefaultAddrPool: addressPools,
    SubnetSize: subnetSize,
    DataPathPort: dataPathPort,
    TsCluster: {
      GatewayPools: gatewayPools,
      IngressPool: ingressPool,
      DataPath: isChanging(order) ? 'changing' : order.wanted,
      ...(cluster.unlockKeyAt === undefined ? {} : { UnlockKeyMade: time(cluster.unlockKeyAt) }),
      ...(cluster.rehearsalOf === undefined ? {} : { RehearsalOf: cluster.rehearsalOf }),
    },
  };
}

/** Converts the cluster with its join tokens, which only `GET /swarm` may show. */
export function convertSwarm(cluster: Cluster) {
  const { worker, manager } = cluster.rootCa.joinTokens;
  return { ...convertCluster(cluster), JoinTokens: { Worker: worker, Manager: manager } };
}

let memo: { readonly roots: string; readonly info: ApiTlsInfo } | undefined;

/**
 * Returns Docker's description of the root. During a rotation the issuer is already the next root.
 */
function tlsInfo({ certPem, rotation }: RootCa): ApiTlsInfo {
  const issuing = rotation?.certPem ?? certPem;
  const roots = certPem + issuing;
  if (memo?.roots !== roots) {
    const { issuerName, issuerKey } = issuerOfRoot(issuing);
    memo = { roots, info: { TrustRoot: certPem, CertIssuerSubject: issuerName, CertIssuerPublicKey: issuerKey } };
  }
  return memo.info;
}
