/**
 * Why a node refuses to change its membership. Some of these sentences are Docker's, and clients
 * match on them.
 */
import { ClusterError } from '../../lib/errors.ts';

const messages = {
  alreadyMember:
    'This node is already part of a swarm. It keeps running in it, and nothing was changed. "tscluster info" shows its cluster and its role.',
  lockedLeaveNeedsForce:
    'Swarm is encrypted and locked. Please unlock it first (tscluster unlock). With `--force`, this manager deletes its copy of the state and cannot back it up.',
  workerOnly: 'This node is not a swarm manager: a worker is never locked',
  busy: 'This node is joining or leaving a swarm: try again when that is done',
  stopping: 'The daemon is stopping: try again when it has ended',
  takenOver: 'Another manager was restored or recovered meanwhile, and this node follows it: nothing was restored here',
  notMember: 'This node is not part of a swarm',
  recoverNeedsManager:
    'This node is a worker and has no copy of the state: run this on a manager that is left. If none is, restore a backup (tscluster restore)',
  leaveNeedsForce:
    'You are attempting to leave the swarm on a node that is participating as a manager. Removing this node may leave the cluster without a quorum: demote it first (tscluster node demote), or use `--force` to leave anyway.',
};

export function refused(reason: keyof typeof messages): ClusterError {
  return new ClusterError('unavailable', messages[reason]);
}
