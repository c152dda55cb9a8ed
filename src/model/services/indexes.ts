/**
 * The keys under which `ClusterView.servicesBy` finds a service. They spare the write of one
 * service a walk over all others, which would make the work on a whole stack quadratic. Pure.
 */

import { routesOf } from '../routes/routing.ts';
import type { ServiceIndex } from '../view.ts';
import { hasData } from '../volumes/data.ts';
import { ownLabels, stackLabel } from './labels.ts';
import { listPublishedPorts, toPublishedKey } from './port-conflict.ts';
import { listKinKeys } from './renamed.ts';
import type { Service } from './service.ts';

const serviceIndexes: Readonly<Record<ServiceIndex, (service: Service) => readonly string[]>> = {
  dependency: ({ spec }) => ownLabels.dependsOn.read(spec.Labels).map(({ name }) => name.toLowerCase()),
  port: (service) => listPublishedPorts(service).map(toPublishedKey),
  host: ({ spec }) => routesOf(spec).map(({ host }) => host),
  history: ({ spec, stackHistory }) => (stackHistory === undefined ? [] : [spec.Labels[stackLabel] ?? '']),
  data: (service) => (hasData(service) || service.mayKeep === true ? listKinKeys(service.spec) : []),
  template: ({ spec }) =>
    (spec.TaskTemplate.ContainerSpec.Mounts ?? []).flatMap(({ Type, Source }) => (Source?.includes('{{') ? Type : [])),
};

/** Lists the service's keys in all indexes, each as `INDEX KEY`. */
export function listIndexKeys(service: Service): readonly string[] {
  return Object.entries(serviceIndexes).flatMap(([index, listKeys]) =>
    listKeys(service).map((key) => `${index} ${key}`),
  );
}
