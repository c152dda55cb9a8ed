/** Warns of the volumes that an image declares. Only a task that runs tells which those are. */

import { printable } from '../../lib/text.ts';
import { warnOfImageVolumes } from '../../stack/anonymous-volumes.ts';
import { mountsOfSpec } from '../../stack/mounts/choose.ts';
import type { Notice } from '../../stack/notices.ts';
import type { Context } from '../context.ts';
import { stackFilters } from './filters.ts';
import type { Deploy, StackSource } from './plan.ts';

export async function findImageVolumes(
  ctx: Context,
  { stack, loaded, plan }: StackSource,
  { operations }: Deploy,
): Promise<readonly Notice[]> {
  const existing = operations.flatMap((one) => (one.kind === 'service' && one.existing) || []);
  if (existing.length === 0) return [];
  // A deploy must not fail for the sake of a warning.
  const containers = await (await ctx.client()).containers.list(stackFilters(stack, undefined)).catch(() => []);
  return plan.services.flatMap(({ key, spec }) => {
    const service = existing.find(({ Spec }) => Spec.Name === spec.Name);
    if (service === undefined) return [];
    const { ID, Spec, PreviousSpec = Spec } = service;
    const written = [Spec, PreviousSpec].flatMap(mountsOfSpec);
    const { Mounts = [] } = containers.find(({ Labels }) => Labels['com.docker.swarm.service.id'] === ID) ?? {};
    const targets = Mounts.filter(({ Name }) => Name && !written.some(({ Source }) => Source === Name)).flatMap(
      ({ Destination }) => Destination ?? [],
    );
    return warnOfImageVolumes(key, loaded.file.services[key] ?? {}, targets).map((text) => ({
      kind: 'anonymous-volume',
      text: printable(`services.${key}: ${text}`),
      services: [key],
    }));
  });
}
