/**
 * Labels that are kinds (`kinds.ts`): an older leader would run a scheduled job at once, let a
 * deploy undo autoscaling, and give each node a folder of a one-node volume. Client, API and store
 * each check them, since any of them may be older.
 */

import { ownLabels } from './services/labels.ts';
import { hasPackedFiles, packedKind } from './services/packed-files.ts';
import type { ServiceSpec } from './spec.ts';
import { asksOneNode } from './volumes/volume.ts';

const serviceLabelKinds = ['schedule', 'autoscale'] as const;
const oneNodeKind = 'one-node volumes';
export const labelKinds = [...serviceLabelKinds, oneNodeKind, packedKind] as const;

export function kindsOfLabels({ Labels, TaskTemplate }: Partial<ServiceSpec> = {}): readonly string[] {
  return [
    ...serviceLabelKinds.filter((kind) => Labels?.[ownLabels[kind].name]),
    ...(TaskTemplate?.ContainerSpec?.Mounts?.some(asksOneNode) ? [oneNodeKind] : []),
    ...(hasPackedFiles(TaskTemplate) ? [packedKind] : []),
  ];
}
