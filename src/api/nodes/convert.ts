import { defined } from '../../lib/defined.ts';
import type { RaftMemberInfo } from '../../model/messages/control.ts';
import type { Node, NodeCertificate, Readmission } from '../../model/objects.ts';
import { head, time } from '../common.ts';

export function convertNode(node: Node) {
  const { description, status } = node;
  const message = node.readmission?.askedAt === undefined ? status.message : askingMessage(node);
  return {
    ...head(node),
    Spec: node.spec,
    Description: {
      Hostname: description?.hostname ?? '',
      Platform: { Architecture: description?.platform.architecture ?? '', OS: description?.platform.os ?? '' },
      Resources: description?.resources ?? {},
      Engine: {
        EngineVersion: description?.engine.version ?? '',
        Labels: description?.engine.labels ?? {},
        Plugins: (description?.engine.plugins ?? []).map(({ type, name }) => ({ Type: type, Name: name })),
      },
      ...defined({ TLSInfo: description?.certificate && tlsInfo(description.certificate) }),
    },
    Status: {
      State: status.state,
      ...(message === '' ? {} : { Message: message }),
      Addr: status.addr,
    },
    ...ownFacts(node),
  };
}

function askingMessage({ id }: Node): string {
  return `its certificate has expired, and it asks to be readmitted: tscluster node readmit ${id}`;
}

function tlsInfo({ issuerName, issuerKey, trustRoot }: NodeCertificate) {
  return { TrustRoot: trustRoot, CertIssuerSubject: issuerName, CertIssuerPublicKey: issuerKey };
}

/**
 * Returns the fields that Docker lacks: addresses, certificate, network problems, readmission,
 * brake.
 */
function ownFacts({ network, description, networkProblems = [], readmission, status }: Node) {
  const certificate = description?.certificate;
  if ([network, certificate, networkProblems[0], readmission, status.braked].every((fact) => fact === undefined))
    return {};
  const problems = networkProblems.map(({ serviceId, networkId, message }) => ({
    ...defined({ ServiceID: serviceId, NetworkID: networkId }),
    Message: message,
  }));
  return {
    TsCluster: {
      ...(network === undefined
        ? {}
        : { GatewaySubnet: network.gatewaySubnet, IngressAddress: network.ingressAddress }),
      ...(certificate === undefined
        ? {}
        : { Certificate: { ValidFrom: time(certificate.validFrom), ValidTo: time(certificate.expiresAt) } }),
      ...defined({ DataPathAddr: description?.dataPathAddr }),
      NetworkProblems: problems,
      ...defined({ Allows: description?.allows, Runtimes: description?.runtimes, CDIDevices: description?.cdiDevices }),
      ...defined({ Readmission: readmission && convertReadmission(readmission), FailoverBraked: status.braked }),
    },
  };
}

function convertReadmission({ askedAt, allowedUntil }: Readmission) {
  return {
    ...(askedAt === undefined ? {} : { AskedAt: time(askedAt) }),
    ...(allowedUntil === undefined ? {} : { AllowedUntil: time(allowedUntil) }),
  };
}

/** Returns a node's `ManagerStatus`, or undefined for a node outside the Raft group. */
export function managerStatus(node: Node, member: RaftMemberInfo | undefined) {
  if (node.manager === undefined && member === undefined) return undefined;
  return {
    ...(member?.leader ? { Leader: true } : {}),
    Reachability: member?.leader ? 'reachable' : (member?.reachability ?? 'unknown'),
    Addr: member?.addr ?? node.manager?.addr ?? '',
    ...(member === undefined && { TsCluster: { NoVote: true } }),
  };
}
