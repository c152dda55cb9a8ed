/** Warns of the volumes that an image declares. Only a task that runs tells which those are. */

import { printable } from '../../../lib/text.ts';
import { describeImageVolume, losesImageVolume } from '../../../stack/anonymous-volumes.ts';
import type { Notice } from '../../../stack/deploy/notices.ts';
import { mountsOfSpec } from '../../../stack/mounts/choose.ts';
import { cleanTarget } from '../../../stack/names.ts';
import type { Context } from '../../context.ts';
import { stackFilters } from '../filters.ts';
import type { Deploy, StackSource } from './plan.ts';

/**
 * Asks the tasks that run now, before the deploy or after it. The subject of a notice is the same
 * for all tasks of a service, and its text is not.
 */
export async function findImageVolumes(
  ctx: Context,
  { stack, loaded, plan }: StackSource,
  { operations }: Deploy,
): Promise<readonly Notice[]> {
  const existing = operations.flatMap((one) => (one.kind === 'service' && one.existing) || []);
  // A deploy must not fail for the sake of a warning.
  const containers = await (await ctx.client()).containers.list(stackFilters(stack, undefined)).catch(() => []);
  return plan.services.flatMap(({ key, spec }) => {
    const { Spec = spec, PreviousSpec = spec } = existing.find((one) => one.Spec.Name === spec.Name) ?? {};
    const written = [spec, Spec, PreviousSpec].flatMap(mountsOfSpec);
    const { Mounts = [] } =
      containers.find(({ Labels }) => Labels['com.docker.swarm.service.name'] === spec.Name) ?? {};
    return Mounts.flatMap(({ Name, Destination }) => {
      if (!Name || Destination === undefined || written.some(({ Source }) => Source === Name)) return [];
      const target = cleanTarget(Destination);
      if (!losesImageVolume(key, loaded.file.services[key] ?? {}, target)) return [];
      const text = printable(`services.${key}: ${describeImageVolume(stack, key, target, Name)}`);
      return { kind: 'anonymous-volume', text, services: [key], subject: `${key} ${target}` };
    });
  });
}
