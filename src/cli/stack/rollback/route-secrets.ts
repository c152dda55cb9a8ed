/**
 * Routes follow their secrets and their error pages by name, so the rollback of a service does not
 * return their content.
 */

import type { Client } from '../../../client/index.ts';
import { isKind } from '../../../lib/errors.ts';
import type { SecretChange } from '../../../model/releases/deploy-record.ts';
import { routesOf } from '../../../model/routes/routing.ts';
import type { FileKind } from '../../../model/services/file-versions.ts';
import { secretChangesMax } from '../../../model/services/service.ts';
import type { Operation, Referenced } from '../../../stack/deploy/operations.ts';
import { causeText } from '../../describe-error.ts';

/**
 * Lists the secrets and configs of routes whose content the deploy has changed. `written` has them
 * after the deploy has written them.
 */
export function changedRouteSecrets(operations: readonly Operation[], written: Referenced): readonly SecretChange[] {
  const specs = operations.flatMap((one) => (one.kind === 'service' ? [one.spec, one.existing?.Spec ?? one.spec] : []));
  const routes = specs.flatMap(routesOf);
  const names = {
    secret: new Set(routes.flatMap(({ auth, certificate }) => [auth, certificate])),
    config: new Set(routes.map(({ errorPage }) => errorPage)),
  };
  const changes = operations.flatMap((one) => {
    if (one.kind !== 'secret' && one.kind !== 'config') return [];
    if (one.action !== 'changed' || !names[one.kind].has(one.name)) return [];
    const Before = one.existing?.ID;
    const After = written[`${one.kind}s`].find(({ Spec }) => Spec.Name === one.name)?.ID;
    return Before === undefined || After === undefined || Before === After ? [] : { Before, After };
  });
  return changes.slice(0, secretChangesMax);
}

export interface NamedChange extends SecretChange {
  readonly kind: FileKind;
  readonly name: string;
}

/** Finds out to what a change belongs, since it has only ids. Errors: `not_found`. */
async function nameChange(client: Client, change: SecretChange): Promise<NamedChange> {
  try {
    return { ...change, kind: 'secret', name: (await client.secrets.inspect(change.Before)).Spec.Name };
  } catch (error) {
    if (!isKind(error, 'not_found')) throw error;
    return { ...change, kind: 'config', name: (await client.configs.inspect(change.Before)).Spec.Name };
  }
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
      found.push(await nameChange(client, change));
    } catch (error) {
      if (!isKind(error, 'invalid') && !isKind(error, 'not_found')) throw error;
      cannot(`a route keeps its password, certificate or error page: ${causeText(error)}`);
    }
  }
  return found;
}
