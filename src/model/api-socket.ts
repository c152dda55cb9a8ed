import type { Mount } from './spec.ts';

export const defaultSocket = '/run/tscluster/tscluster.sock';
/** Its members may use the socket, which makes them as powerful as root. */
export const socketGroup = 'tscluster';
export const defaultDataDir = '/var/lib/tscluster';

/** With a Docker Engine on the node such a mount works, and shows nothing of the cluster. */
export function socketWarnings(mounts: readonly Mount[] = []): readonly string[] {
  return mounts
    .filter(({ Type, Source = '' }) => Type === 'bind' && /^\/+(var\/+)?run\/+docker\.sock\/*$/.test(Source))
    .map(
      ({ Source, Target }) =>
        `${Source} is Docker's socket, which knows nothing of this cluster: mount ${defaultSocket} at ${Target} instead, with the constraint node.role==manager`,
    );
}
