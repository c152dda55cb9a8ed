/**
 * The keys under which `ClusterView.servicesBy` finds a service. They spare the write of one
 * service a walk over all others, which would make the work on a whole stack quadratic. Pure.
 */

import { networksOf } from '../networks/network.ts';
import { routesOf } from '../routes/routing.ts';
import type { TaskSpec } from '../spec.ts';
import type { ServiceIndex } from '../view.ts';
import { hasData } from '../volumes/data.ts';
import { isNamedVolume } from '../volumes/volume.ts';
import { listVersions } from './file-versions.ts';
import { ownLabels, stackLabel } from './labels.ts';
import { isWaiting } from './next-spec.ts';
import { listPublishedPorts, toPublishedKey } from './port-conflict.ts';
import { listKinKeys } from './renamed.ts';
import type { Service } from './service.ts';

const serviceIndexes: Readonly<Record<ServiceIndex, (service: Service) => readonly string[]>> = {
  dependency: ({ spec, next }) =>
    [spec, next?.spec ?? spec].flatMap(({ Labels }) =>
      ownLabels.dependsOn.read(Labels).map(({ name }) => name.toLowerCase()),
    ),
  port: (service) => listPublishedPorts(service).map(toPublishedKey),
  host: ({ spec }) => routesOf(spec).map(({ host }) => host),
  history: ({ spec, stackHistory }) => (stackHistory === undefined ? [] : [spec.Labels[stackLabel] ?? '']),
  data: (service) => (hasData(service) || service.mayKeep === true ? listKinKeys(service.spec) : []),
  template: ({ spec }) =>
    (spec.TaskTemplate.ContainerSpec.Mounts ?? []).flatMap(({ Type, Source }) => (Source?.includes('{{') ? Type : [])),
  waiting: listWaitingKeys,
};

function listWaitingKeys(service: Service): readonly string[] {
  if (!isWaiting(service)) return [];
  const { after = [], spec } = service.next ?? {};
  const used = spec === undefined ? [] : listReferences(spec.TaskTemplate);
  return ['any', ...after.map(({ name }) => `after:${name}`), ...used.map((key) => `uses:${key}`)];
}

function listReferences(task: TaskSpec): readonly string[] {
  const volumes = (task.ContainerSpec.Mounts ?? []).filter(isNamedVolume).map(({ Source }) => Source);
  return [...listVersions(task).map(({ ID }) => ID), ...networksOf(task), ...volumes];
}

/** Lists the service's keys in all indexes, each as `INDEX KEY`. */
export function listIndexKeys(service: Service): readonly string[] {
  return Object.entries(serviceIndexes).flatMap(([index, listKeys]) =>
    listKeys(service).map((key) => `${index} ${key}`),
  );
}
