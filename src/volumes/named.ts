/** What the store still has under a volume's name. Pure. */

import { listed } from '../lib/listed.ts';
import type { Service, Task } from '../model/objects.ts';
import { listUsedSpecs } from '../model/services/next-spec.ts';
import type { ServiceSpec } from '../model/spec.ts';
import type { ClusterView } from '../model/view.ts';
import { listKeptNames } from '../model/volumes/kept.ts';
import { expandForService } from '../tasks/mounts.ts';
import { hostnameOf } from '../tasks/name.ts';
import { isLive } from '../tasks/task.ts';
import { listCopies } from './claims.ts';

/**
 * Lists the services that name the volume. Specs count, not tasks, because a service scaled to zero
 * still uses its volumes. A kept volume counts only while a task needs it.
 */
export function listNamingServices(view: ClusterView, name: string): readonly Service[] {
  const needsKept = (task: Task): boolean => isLive(task) && listKeptNames(task.spec).includes(name);
  const namesIt = (id: string, spec: ServiceSpec): boolean =>
    (spec.TaskTemplate.ContainerSpec.Mounts ?? []).some(
      ({ Type, Source = '' }) => Type === 'volume' && matchesName(expandForService(Source, { id, spec }), name),
    );
  return [...view.list('service')].filter(
    (service) =>
      (service.keptVolumes !== undefined && [...view.tasksOfService(service.id)].some(needsKept)) ||
      listUsedSpecs(service).some((spec) => namesIt(service.id, spec)),
  );
}

/** Whether `source` matches `name`, treating each template action as a wildcard. */
function matchesName(source: string, name: string): boolean {
  const [first = '', ...others] = source.split(/\{\{.*?\}\}/);
  const last = others.pop();
  if (last === undefined || !name.startsWith(first)) return source === name;
  let at = first.length;
  for (const part of others) {
    const found = name.indexOf(part, at);
    if (found < 0) return false;
    at = found + part.length;
  }
  return name.endsWith(last) && name.length - last.length >= at;
}

/**
 * Says why the store counts the volume as existing, or returns undefined. `volume rm` ends each of
 * these reasons. The nodes' reports do not count, because they lag behind a removal.
 */
export function describeRecord(view: ClusterView, name: string): string | undefined {
  const hosts = listCopies(view, name).flatMap(({ node, claim }) => (claim ? hostnameOf(node) : []));
  if (hosts.length > 0) return `it is on node ${listed(hosts)}`;
  const lost = view.cluster()?.lostClaims?.find(({ volume }) => volume === name);
  if (lost !== undefined) return `it was on the removed node ${lost.hostname}, and counts as lost`;
  if (view.get('volume', name) !== undefined) return 'the cluster has a volume of this name';
  return view.get('backup', name) === undefined ? undefined : 'it counts as lost, and awaits a restore';
}
