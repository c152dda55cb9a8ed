/**
 * Routes follow their secrets by name, so the rollback of a service does not return their content.
 */

import type { Client } from '../../../client/index.ts';
import { isKind } from '../../../lib/errors.ts';
import type { SecretChange } from '../../../model/releases/deploy-record.ts';
import { routesOf } from '../../../model/routes/routing.ts';
import { secretChangesMax } from '../../../model/services/service.ts';
import type { Operation, Referenced } from '../../../stack/deploy/operations.ts';
import { causeText } from '../../describe-error.ts';

/**
 * Lists the secrets of routes whose content the deploy has changed. `secrets` are the cluster's
 * secrets after the deploy has written them.
 */
export function changedRouteSecrets(
  operations: readonly Operation[],
  { secrets }: Referenced,
): readonly SecretChange[] {
  const specs = operations.flatMap((one) => (one.kind === 'service' ? [one.spec, one.existing?.Spec ?? one.spec] : []));
  const names = new Set(specs.flatMap(routesOf).flatMap(({ auth, certificate }) => [auth, certificate]));
  const changes = operations.flatMap((one) => {
    if (one.kind !== 'secret' || one.action !== 'changed' || !names.has(one.name)) return [];
    const Before = one.existing?.ID;
    const After = secrets.find(({ Spec }) => Spec.Name === one.name)?.ID;
    return Before === undefined || After === undefined || Before === After ? [] : { Before, After };
  });
  return changes.slice(0, secretChangesMax);
}

export interface NamedChange extends SecretChange {
  readonly name: string;
}

/**
 * Keeps the changes of secrets that can be undone, and reports the others to `cannot`. A secret
 * that cannot return, such as a certificate that has expired since, must not stop the rest.
 */
export async function restorable(
  client: Client,
  changes: readonly SecretChange[],
  cannot: (text: string) => void,
): Promise<readonly NamedChange[]> {
  const found: NamedChange[] = [];
  for (const change of changes) {
    try {
      await client.checkPlan({ restoredSecrets: [change] });
      found.push({ ...change, name: (await client.secrets.inspect(change.Before)).Spec.Name });
    } catch (error) {
      if (!isKind(error, 'invalid') && !isKind(error, 'not_found')) throw error;
      cannot(`a route keeps its password or certificate: ${causeText(error)}`);
    }
  }
  return found;
}
