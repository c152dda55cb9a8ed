import { ClusterError } from '../../lib/errors.ts';
import type { ApiContext } from '../context.ts';

const alreadyPart =
  'This node is already part of a swarm. It keeps running in it, and nothing was changed. "tscluster info" shows its cluster and its role.';

export function refuseMember({ node }: ApiContext): void {
  if (!['inactive', 'error'].includes(node.info().state)) throw new ClusterError('unavailable', alreadyPart);
}
