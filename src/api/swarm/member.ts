import { ClusterError } from '../../lib/errors.ts';
import type { ApiContext } from '../context.ts';

const alreadyPart =
  'This node is already part of a swarm. It keeps running in it, and nothing was changed. "tscluster info" shows its cluster and its role.';

/** Refuses a node that is in a cluster. `wayOn` is advice that is appended to the refusal. */
export function refuseMember({ node }: ApiContext, wayOn?: string): void {
  if (['inactive', 'error'].includes(node.info().state)) return;
  throw new ClusterError('unavailable', wayOn === undefined ? alreadyPart : `${alreadyPart} ${wayOn}`);
}
