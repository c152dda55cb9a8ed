/** Obtains a joining node's first certificate, and withdraws the node if the join fails. */

import type { Clock } from '../../lib/clock.ts';
import { ClusterError, isKind, messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { minuteText } from '../../lib/text.ts';
import type { JoinRequest } from '../../model/messages/control.ts';
import type { JoinToken } from '../../pki/join-token.ts';
import type { StoredIdentity } from '../../pki/stored-identity.ts';
import { dialWithToken, GrpcDialer } from '../../rpc/client.ts';
import type { IssuedCertificate, Route } from '../../rpc/port.ts';
import { isValidityFailure } from '../../rpc/status.ts';
import { remoteAddress } from './system.ts';

const redirectsMax = 2;

interface AdmissionOptions {
  readonly csrPem: string;
  readonly token: JoinToken;
  readonly clock: Clock;
  readonly route: Route | undefined;
}

/** Gets a certificate from the first of the given managers that answers. */
export async function admission(
  request: JoinRequest,
  { csrPem, token, clock, route }: AdmissionOptions,
): Promise<{ issued: IssuedCertificate; remote: string }> {
  let last: unknown;
  for (const remote of request.remoteAddrs.map(remoteAddress)) {
    try {
      const { peer, caPem } = await dialWithToken(remote, token, clock, route);
      const issue = { csrPem, token: request.joinToken.trim(), availability: request.availability };
      const issued = await peer.issueCertificate(issue).finally(() => peer.close());
      return { issued: { ...issued, caPem }, remote };
    } catch (error) {
      last = error;
      if (!(error instanceof ClusterError) || !error.retryable) break;
    }
  }
  throw last instanceof ClusterError && isValidityFailure(last) ? blameClocks(last, clock) : last;
}

function blameClocks(cause: ClusterError, clock: Clock): ClusterError {
  const message = `${cause.message}. The clock of this host says ${minuteText(clock.now())}: compare it with that of the manager ("date -u"), and set the one that is wrong. If both are right, "tscluster doctor" on the manager says more`;
  return new ClusterError(cause.kind, message, { cause });
}

/** Removes the node object created when its certificate was issued. Never throws. */
export async function withdraw(
  identity: StoredIdentity,
  { clock, log, route }: { readonly clock: Clock; readonly log: Log; readonly route?: Route },
): Promise<void> {
  const dialer = new GrpcDialer(identity, clock, route);
  let addr = identity.managers[0]?.addr ?? '';
  try {
    for (let redirects = 0; redirects <= redirectsMax; redirects++) {
      const peer = dialer.dial(addr);
      // The removal closes the node's connections, often before the response. A second call
      // confirms the removal.
      const again = (error: unknown) => (isKind(error, 'deadline') ? peer.withdraw() : Promise.reject(error));
      const { redirect } = await peer
        .withdraw()
        .catch(again)
        .finally(() => peer.close());
      if (redirect === undefined) return;
      addr = redirect;
    }
  } catch (error) {
    log.warn('the cluster may show a node that did not join', { reason: messageOf(error) });
  }
}
