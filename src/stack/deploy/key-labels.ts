/** Which labels come from `x-` keys, so that Docker's `stack deploy` keeps them. Pure. */

import type { ApiService } from '../../model/messages/api-types.ts';
import { extensionLabels } from '../../model/services/extension-labels.ts';
import type { ServicePlan } from '../convert.ts';
import type { StackFile } from '../file/document.ts';

/**
 * Lists each service's `KeyLabels`, by its name. Those of earlier deploys stay listed, because a
 * rollback may bring them back. A label under `deploy.labels` is not listed: Docker's client sends
 * it, and so may remove it.
 */
export function listKeyLabels(
  file: StackFile,
  planned: readonly ServicePlan[],
  present: readonly ApiService[],
): ReadonlyMap<string, readonly string[]> {
  return new Map(
    planned.map(({ key, spec }) => {
      const existing = present.find(({ Spec }) => Spec.Name === spec.Name);
      const earlier = existing?.TsCluster?.Deployed?.KeyLabels ?? Object.keys(existing?.Spec.Labels ?? {});
      const written = file.services[key]?.deploy?.labels ?? {};
      const names = extensionLabels.map(({ name }) => name);
      return [spec.Name, names.filter((name) => (name in spec.Labels || earlier.includes(name)) && !(name in written))];
    }),
  );
}
