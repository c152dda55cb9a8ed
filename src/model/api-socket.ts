import type { Mount } from './spec.ts';

export const defaultSocket = '/run/tscluster/tscluster.sock';
/** Members of this group may use the socket, which makes them as powerful as root. */
export const socketGroup = 'tscluster';
export const defaultDataDir = '/var/lib/tscluster';

/** Where a Docker Engine listens. `/var/run` is a link to `/run`. */
export const dockerSocket = '/var/run/docker.sock';

export function isDockerSocket({ Type, Source = '' }: Mount): boolean {
  return Type === 'bind' && /^\/+(var\/+)?run\/+docker\.sock\/*$/.test(Source);
}

/**
 * Warns of each mount of Docker's socket. With a Docker Engine on the node such a mount works, and
 * shows nothing of the cluster. `isGlobal`: the service has a task on every node.
 */
export function socketWarnings(mounts: readonly Mount[] = [], isGlobal = false): readonly string[] {
  const placement = isGlobal
    ? '. That one works only on managers, and each shows the containers of all nodes, so a global agent would repeat its work: run one replica, with the constraint node.role==manager. To change the mode of a service, remove it first'
    : ', with the constraint node.role==manager';
  return mounts
    .filter(isDockerSocket)
    .map(
      ({ Source, Target }) =>
        `${Source} is Docker's socket, which knows nothing of this cluster: mount ${defaultSocket} at ${Target} instead${placement}`,
    );
}
