/** Refuses a secret as a variable where no container could get it. */

import { ClusterError } from '../../../lib/errors.ts';
import { listed } from '../../../lib/listed.ts';
import type { Service } from '../../../model/objects.ts';
import { listSecretVariables, secretVariablesKind, toVariable } from '../../../model/services/secret-variables.ts';
import type { SecretSpec, ServiceSpec } from '../../../model/spec.ts';
import type { ClusterView } from '../../../model/view.ts';

/**
 * Checks the variables of a spec that is about to be written. `serviceId` is absent for a new one.
 */
export function checkVariables(view: ClusterView, spec: ServiceSpec, serviceId = ''): void {
  const variables = listSecretVariables(spec.TaskTemplate.ContainerSpec);
  for (const [name, { SecretID, SecretName }] of variables)
    toVariable(name, SecretName, view.get('secret', SecretID)?.spec.Data ?? '');
  // An older node that joins later does not block the repair of a service.
  const present = listSecretVariables(view.get('service', serviceId)?.spec.TaskTemplate.ContainerSpec ?? {});
  const added = [...variables.keys()].filter((name) => !present.has(name));
  if (added.length === 0) return;
  const behind = [...view.list('node')].flatMap(({ description, status }) =>
    description === undefined || status.state === 'down' || description.reads?.includes(secretVariablesKind)
      ? []
      : description.hostname,
  );
  if (behind.length === 0) return;
  throw new ClusterError(
    'failed_precondition',
    `a secret cannot set ${listed(added)} yet: upgrade tscluster on ${listed(behind.sort())} first`,
  );
}

/** Checks a secret's new content for each variable that it sets in these services. */
export function checkRotatedVariables(services: readonly Service[], secret: SecretSpec): void {
  const uses = services.flatMap(({ spec }) => [...listSecretVariables(spec.TaskTemplate.ContainerSpec)]);
  const names = new Set(uses.flatMap(([name, { SecretName }]) => (SecretName === secret.Name ? name : [])));
  for (const name of names) toVariable(name, secret.Name, secret.Data);
}
