/** Refuses a secret as a variable where no container could get it. */

import type { Service } from '../../../model/objects.ts';
import { listSecretVariables, toVariable } from '../../../model/services/secret-variables.ts';
import type { SecretSpec, ServiceSpec } from '../../../model/spec.ts';
import type { ClusterView } from '../../../model/view.ts';

/** Checks the variables of a spec that is about to be written. */
export function checkVariables(view: ClusterView, spec: ServiceSpec): void {
  const variables = listSecretVariables(spec.TaskTemplate.ContainerSpec);
  for (const [name, { SecretID, SecretName }] of variables)
    toVariable(name, SecretName, view.get('secret', SecretID)?.spec.Data ?? '');
}

/** Checks a secret's new content for each variable that it sets in these services. */
export function checkRotatedVariables(services: readonly Service[], secret: SecretSpec): void {
  const uses = services.flatMap(({ spec }) => [...listSecretVariables(spec.TaskTemplate.ContainerSpec)]);
  const names = new Set(uses.flatMap(([name, { SecretName }]) => (SecretName === secret.Name ? name : [])));
  for (const name of names) toVariable(name, secret.Name, secret.Data);
}
