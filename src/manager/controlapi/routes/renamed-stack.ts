/**
 * A stack under a new name gets new volumes. That looks exactly like a preview, so it cannot be
 * refused. Only a route that the old stack still has gives it away.
 */

import { ClusterError, detailsOf, messageOf } from '../../../lib/errors.ts';
import type { Service } from '../../../model/objects.ts';
import { stackLabel } from '../../../model/services/labels.ts';
import { hasSameImage } from '../../../model/services/renamed.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import type { ClusterView } from '../../../model/view.ts';
import { isDataMount } from '../../../model/volumes/data.ts';
import { listMountedVolumes } from '../../../model/volumes/kept.ts';
import { isNamedVolume } from '../../../model/volumes/volume.ts';

/**
 * Runs the checks of a new service. If another stack has its route, the error says how to keep that
 * stack's files. `seen` is the cluster as the caller may know it.
 */
export function withRenameAdvice<T>(seen: ClusterView, spec: ServiceSpec, check: () => T): T {
  try {
    return check();
  } catch (error) {
    const details = detailsOf(error);
    const holder = details.code === 'route_in_use' ? seen.serviceByName(details.holder ?? '') : undefined;
    const advice = holder && adviseOnRename(seen, spec, holder.spec);
    if (advice === undefined) throw error;
    throw new ClusterError('invalid', `${messageOf(error)}\n${advice}`, { cause: error, details });
  }
}

function adviseOnRename(view: ClusterView, spec: ServiceSpec, holder: ServiceSpec): string | undefined {
  const [stack, old] = [spec.Labels[stackLabel], holder.Labels[stackLabel]];
  if (stack === undefined || old === undefined || stack === old) return undefined;
  if (spec.Name.slice(stack.length) !== holder.Name.slice(old.length) && !hasSameImage(spec, holder)) return undefined;
  const lines = [...new Set([...view.servicesOfStack(old)].flatMap((service) => listEntries(service, old)))];
  if (lines.length === 0) return undefined;
  return [
    `If stack ${stack} is to replace ${old}, it would start on new volumes. To keep the files, write this under the top-level volumes:`,
    ...lines.map((line) => `    ${line}`),
    `Then run "tscluster stack rm ${old}", and deploy again`,
  ].join('\n');
}

/**
 * Lists the entries that give another stack the service's volumes whose names depend on the stack.
 */
function listEntries(service: Service, stack: string): readonly string[] {
  const { Name, TaskTemplate } = service.spec;
  const addLine = (name: string, target: string) =>
    `${name}: { external: true }  # and "${name}:${target}" under the volumes of ${Name.slice(stack.length + 1)}`;
  const named = (TaskTemplate.ContainerSpec.Mounts ?? []).filter(isNamedVolume).filter(isDataMount);
  return [
    ...named.flatMap(({ Source, Target }) => {
      if (Source.startsWith(`${stack}_`) && !Source.includes('{{'))
        return `${Source.slice(stack.length + 1)}: { name: ${Source} }`;
      // Such a volume stands for a relative folder.
      return Source.startsWith(`${stack}.`) ? addLine(Source, Target) : [];
    }),
    ...listMountedVolumes(service).map(({ name, target }) => addLine(name, target)),
  ];
}
