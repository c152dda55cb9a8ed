/** What a deploy does with the mounts of Docker's socket. Pure. */

import { printable } from '../../lib/text.ts';
import { dockerSocket, socketWarnings } from '../../model/api-socket.ts';
import { describeOwnSocket, keepOwnSocket, settleNewSocket } from '../../model/services/docker-socket.ts';
import type { ServicePlan, StackPlan } from '../convert.ts';
import type { Notice } from '../deploy/notices.ts';
import { type ClusterFacts, mountsOfSpec } from './choose.ts';
import type { MountSource } from './sources.ts';

/** Gives services the cluster's socket as the leader would, and warns where Docker's stays. */
export function settleSockets(
  plan: StackPlan,
  cluster: ClusterFacts,
  sources: readonly MountSource[],
): { readonly plan: StackPlan; readonly notices: readonly Notice[] } {
  const notices: Notice[] = [];
  const services = plan.services.map((service) => {
    const present = cluster.services.get(service.spec.Name);
    const spec =
      present === undefined
        ? settleNewSocket(service.spec, () => lacksDocker(cluster))
        : keepOwnSocket(service.spec, present);
    if (present === undefined && spec !== service.spec)
      notices.push({ kind: 'leader', text: describeOwnSocket(spec), services: [service.key] });
    notices.push(...warnOfDockerSocket({ ...service, spec }, sources));
    return { ...service, spec };
  });
  return { plan: { ...plan, services }, notices };
}

function lacksDocker({ nodes }: ClusterFacts): boolean {
  const managers = nodes.filter(({ IsManager }) => IsManager);
  return (
    managers.length > 0 &&
    managers.every(
      ({ State, Paths, Unasked = [] }) => State === 'answered' && ![...Paths, ...Unasked].includes(dockerSocket),
    )
  );
}

function warnOfDockerSocket({ key, spec }: ServicePlan, sources: readonly MountSource[]): readonly Notice[] {
  const isGlobal = (spec.Mode.Global ?? spec.Mode.GlobalJob) !== undefined;
  return mountsOfSpec(spec).flatMap((mount) =>
    socketWarnings([mount], isGlobal).map((text): Notice => {
      const found = sources
        .flatMap(({ uses }) => uses)
        .find((one) => one.key === key && one.use.source === mount.Source);
      const place = found === undefined ? '' : `${found.origin.place}: `;
      return {
        kind: 'docker-socket',
        text: printable(`${place}services.${key}: ${text}`),
        services: [key],
        subject: key,
      };
    }),
  );
}
