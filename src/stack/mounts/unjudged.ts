/**
 * A leader of 0.9.0 does not judge what a plan does to data. Delete this file when `oldestPeer`
 * passes that release. Pure.
 */

import { defined } from '../../lib/defined.ts';
import type { LeftData } from '../../model/messages/plan-findings.ts';
import { ownLabels } from '../../model/services/labels.ts';
import type { Mount, ServiceSpec } from '../../model/spec.ts';
import { isSamePath } from '../../model/volumes/anonymous-mounts.ts';
import { isDataMount } from '../../model/volumes/data.ts';
import { findMountOver, identifyDatabase, isWithin } from '../../model/volumes/database-servers.ts';
import type { StackPlan } from '../convert.ts';
import { listOrphans } from '../deploy/operations.ts';
import { findEarlierSpecs } from './changes.ts';
import { mountsOfSpec } from './choose.ts';

/**
 * Lists each mount of data that the deploy changes in any way, since no node says what it holds.
 */
export function listChangedMounts(plan: StackPlan, present: readonly ServiceSpec[]): readonly LeftData[] {
  const cluster = { services: new Map(present.map((one) => [one.Name, one])), orphans: listOrphans(plan, present) };
  return plan.services
    .filter(({ spec }) => ownLabels.sticky.read(spec.Labels))
    .flatMap(({ spec }) => findEarlierSpecs(spec, cluster).flatMap((earlier) => compare(earlier, spec)));
}

function compare(earlier: ServiceSpec, spec: ServiceSpec): readonly LeftData[] {
  const [was, now] = [mountsOfSpec(earlier), mountsOfSpec(spec)];
  const [from, to] = [earlier, spec].map((one) => identifyDatabase(one.TaskTemplate.ContainerSpec, one.Labels)?.folder);
  const added = now.filter((one) => isDataMount(one) && !was.some((old) => isSameMount(old, one)));
  return was.filter(isDataMount).flatMap((current) => {
    const movedFrom = from && to && !isSamePath(from, to) && isWithin(from, current.Target) ? from : undefined;
    const changed = now.some((one) => isSameMount(one, current))
      ? added.find(({ Target }) => isWithin(Target, current.Target))?.Target
      : current.Target;
    const path = movedFrom === undefined ? changed : to;
    if (path === undefined) return [];
    const silent = ['the leader, which runs 0.9.0'];
    return { service: spec.Name, current, path, silent, ...defined({ next: findMountOver(now, path), movedFrom }) };
  });
}

function isSameMount(one: Mount, other: Mount): boolean {
  const identify = ({ Type, Source, VolumeOptions }: Mount) => [Type, Source, VolumeOptions?.Subpath].join('\0');
  return isSamePath(one.Target, other.Target) && identify(one) === identify(other);
}
