/**
 * Labels that are kinds (`kinds.ts`): an older leader would run a scheduled job at once, and let a
 * deploy undo autoscaling. Client, API and store each check them, since any of them may be older.
 */
import { ownLabels } from './service-labels.ts';
import type { Labels } from './spec.ts';

export const labelKinds = ['schedule', 'autoscale'] as const;

export function kindsOfLabels(labels: Labels | undefined): readonly string[] {
  return labelKinds.filter((kind) => labels?.[ownLabels[kind].name]);
}
