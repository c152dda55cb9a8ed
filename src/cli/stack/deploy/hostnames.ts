/** Settles the hostnames of a deploy's services whose data depends on them. */

import type { ApiService } from '../../../client/index.ts';
import { printable } from '../../../lib/text.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import { dataFolderOf } from '../../../model/volumes/data-folders.ts';
import { addStableHostname } from '../../../model/volumes/hostname-risk.ts';
import type { ServicePlan } from '../../../stack/convert.ts';
import type { Notice } from '../../../stack/deploy/notices.ts';

/**
 * Adds the hostnames that the leader would add. Warns of a new service that takes over the data
 * folder of a service that has left the file, but not that service's hostname.
 */
export function settleHostnames(
  planned: readonly ServicePlan[],
  present: readonly ApiService[],
): { readonly services: readonly ServicePlan[]; readonly notices: readonly Notice[] } {
  const services: ServicePlan[] = [];
  const notices: Notice[] = [];
  const specs = present.map(({ Spec }) => Spec);
  const dropped = specs.filter(({ Name }) => !planned.some(({ spec }) => spec.Name === Name));
  for (const service of planned) {
    const existing = specs.find(({ Name }) => Name === service.spec.Name);
    const spec = addStableHostname(service.spec, existing);
    services.push({ ...service, spec });
    if (existing !== undefined || spec === service.spec) continue;
    const former = dropped.find((one) => sharesDataFolder(spec, one));
    const last = former?.TaskTemplate.ContainerSpec.Hostname;
    if (former === undefined || !last || last === spec.TaskTemplate.ContainerSpec.Hostname) continue;
    const text = `${spec.Name}: it finds the data of ${former.Name} only under that service's hostname. To keep that data, write hostname: ${JSON.stringify(last)}`;
    notices.push({ kind: 'other-hostname', text: printable(text), services: [service.key] });
  }
  return { services, notices };
}

/** Whether both specs mount the same volume or path at a database's folder. */
function sharesDataFolder(one: ServiceSpec, other: ServiceSpec): boolean {
  const source = findDataSource(one);
  return source !== undefined && source === findDataSource(other);
}

function findDataSource(spec: ServiceSpec): string | undefined {
  const target = dataFolderOf(spec)?.target;
  return spec.TaskTemplate.ContainerSpec.Mounts?.find(({ Target }) => Target === target)?.Source;
}
