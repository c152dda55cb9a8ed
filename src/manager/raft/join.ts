/**
 * How a node joins the Raft group: it asks a manager, follows redirects to the leader, and waits
 * for the end of an election.
 */

import { type Clock, sleep } from '../../lib/clock.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import { readableKinds } from '../../model/kinds.ts';
import type { Dialer, RaftJoinResponse } from '../../rpc/port.ts';

export interface JoinOptions {
  readonly dialer: Dialer;
  readonly clock: Clock;
  /** Managers to ask, best first. */
  readonly known: readonly string[];
  /** This node's address for the others. */
  readonly addr: string;
  /** The latest group that this node knows of, see `Group`. The node joins no earlier group. */
  readonly recoveredAt: number;
  /** Called before every try. Throws when the node need not join any more. */
  readonly check: () => void;
}

const attemptMs = 1_000;
const attemptsMax = 20;
/** Redirects before the first pause. Managers that redirect to each other are in an election. */
const redirectsMax = 3;

/**
 * Asks the known managers to add this node to the Raft group, and returns the leader's answer.
 * Errors: `permission_denied` for a node that may not be a manager; `unavailable` when no manager
 * answers.
 */
export async function joinGroup(options: JoinOptions): Promise<RaftJoinResponse> {
  const { dialer, clock, known } = options;
  let addr = known[0] ?? '';
  let last: unknown = 'no manager is known';
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    options.check();
    const peer = dialer.dial(addr);
    try {
      const answer = await peer.joinRaft({ addr: options.addr, reads: readableKinds() });
      if ((answer.recoveredAt ?? 0) < options.recoveredAt)
        throw new ClusterError(
          'unavailable',
          `the manager at ${addr} does not know yet that the cluster was recovered`,
        );
      if (answer.redirect === undefined) return answer;
      addr = answer.redirect;
      if (attempt >= redirectsMax) await sleep(clock, attemptMs);
    } catch (error) {
      last = error;
      if (!(error instanceof ClusterError) || !error.retryable) throw error;
      addr = known[(attempt + 1) % known.length] ?? addr;
      await sleep(clock, attemptMs);
    } finally {
      peer.close();
    }
  }
  throw new ClusterError('unavailable', `Cannot join as a manager: ${messageOf(last)}`, { cause: last });
}
