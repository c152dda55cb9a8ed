/**
 * Root CA rotation. The new root signs from the start, cross-signed by the current one. Both are
 * trusted until every node reports a certificate from the new root. The old root and its join
 * tokens are then discarded.
 */
import { X509Certificate } from 'node:crypto';
import { ClusterError } from '../../lib/errors.ts';
import type { DesiredCertificate } from '../../model/messages/assignment.ts';
import type { GivenRoot } from '../../model/messages/control.ts';
import type { Node, RootCa } from '../../model/objects.ts';
import { issuerOfRoot } from '../../pki/facts.ts';
import type { Authority } from '../../pki/issue.ts';
import { areAlike, createAuthority, crossSign, readAuthority, readKey, readRoot } from '../../pki/root.ts';

/**
 * Returns the root whose key signs now, and the cross certificate that goes with its certificates.
 */
export function signerOf({ rotation, certPem, keyPem }: RootCa): Authority & { readonly crossPem: string } {
  return rotation ?? { certPem, keyPem, crossPem: '' };
}

/** Returns the issuer and trust roots that every node should have. */
export function desiredCertificate(root: RootCa): DesiredCertificate {
  const { issuerKey } = issuerOfRoot(signerOf(root).certPem);
  return { issuerKey, trustRoot: root.certPem + (root.rotation?.certPem ?? '') };
}

/**
 * Starts a rotation to the given root, or to a generated one, replacing any rotation in progress.
 * Passing the current root cancels the rotation. Errors: `invalid`, `unimplemented`.
 */
export function changedRoot(root: RootCa, given: GivenRoot | undefined, now: number): RootCa {
  if (given === undefined) return rotated(root, createAuthority(now));
  const { certPem, keyPem } = given;
  if (certPem === '') throw new ClusterError('invalid', 'a signing CA key needs its certificate beside it');
  const certificate = readRoot(certPem);
  const isGiven = (pem: string) => certificate.raw.equals(new X509Certificate(pem).raw);
  /** Users cannot supply the keys of the cluster's own roots, because those are never exported. */
  const keyOf = (own: Authority) => (keyPem === '' ? own.keyPem : readKey(keyPem, certificate));
  const { rotation, ...present } = root;
  if (isGiven(root.certPem)) return { ...present, keyPem: keyOf(root) };
  if (rotation !== undefined && isGiven(rotation.certPem))
    return { ...root, rotation: { ...rotation, keyPem: keyOf(rotation) } };
  if (keyPem === '')
    throw new ClusterError(
      'unimplemented',
      'external CAs are not supported yet: a signing CA certificate needs its key beside it, unless it is that of the present root',
    );
  return rotated(root, readAuthority(given, now));
}

function rotated(root: RootCa, next: Authority): RootCa {
  const alike = areAlike(root.certPem, next.certPem);
  if (alike !== undefined)
    throw new ClusterError(
      'invalid',
      `signing CA certificate has the ${alike} of the present root: make one with another ${alike}, or nodes cannot tell the two apart`,
    );
  return { ...root, rotation: { ...next, crossPem: crossSign(root, next.certPem) } };
}

/**
 * Lists the nodes that have not shown a certificate of the next root yet, and thus keep the
 * rotation open.
 */
export function nodesBehind(nodes: Iterable<Node>, { rotation }: RootCa): readonly Node[] {
  if (rotation === undefined) return [];
  const { issuerName, issuerKey } = issuerOfRoot(rotation.certPem);
  return [...nodes].filter(({ description }) => {
    const shown = description?.certificate;
    return shown?.issuerName !== issuerName || shown.issuerKey !== issuerKey;
  });
}

/** Replaces the old root with the new one, and creates new join tokens. */
export function rotationEnded(root: RootCa, newToken: (caPem: string) => string): RootCa {
  if (root.rotation === undefined) return root;
  const { certPem, keyPem } = root.rotation;
  return { certPem, keyPem, joinTokens: { worker: newToken(certPem), manager: newToken(certPem) } };
}
