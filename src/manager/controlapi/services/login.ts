/** Chooses the registry credentials that a write of a service stores. */

import { defined } from '../../../lib/defined.ts';
import type { RegistryAuthUpdate } from '../../../model/messages/service-write.ts';
import type { Service } from '../../../model/objects.ts';
import { parseRegistryAuth, registryAuthFor } from '../../../model/services/registry-auth.ts';
import type { ServiceSpec } from '../../../model/spec.ts';

/**
 * Returns the header if it has registry credentials, and otherwise undefined. Errors: `invalid`.
 */
export function givenAuth(header = ''): string | undefined {
  return parseRegistryAuth(header) === undefined ? undefined : header;
}

export function getCarriedAuth(
  service: Service,
  spec: ServiceSpec,
  from: RegistryAuthUpdate['registryAuthFrom'],
): string | undefined {
  const { previousSpec, previousRegistryAuth } = service;
  // The credentials come from the previous spec only if the request asks for that, and the service
  // has one.
  const holder =
    from !== 'previous-spec' || previousSpec === undefined
      ? service
      : { spec: previousSpec, ...defined({ registryAuth: previousRegistryAuth }) };
  return registryAuthFor(holder, spec.TaskTemplate.ContainerSpec.Image);
}
