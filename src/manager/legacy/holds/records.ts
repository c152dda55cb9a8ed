/**
 * What releases up to 0.9.0 stored of code that had to wait. They wrote the new spec at once, and
 * held its tasks back. Pure.
 */

import type { Cancellation, Service, Task } from '../../../model/objects.ts';
import { findCancellation, readSettings } from '../../../model/releases/cancellation.ts';
import type { StackHistory } from '../../../model/releases/deploy-record.ts';
import { findHistory } from '../../../model/releases/deploys.ts';
import { stackLabel } from '../../../model/services/labels.ts';
import type { NextSpec } from '../../../model/services/service.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import type { ClusterView } from '../../../model/view.ts';
import { hasBegun, listTasks } from '../../../releases/change.ts';

/** Stored since 0.6.0. The lists have the names of dependencies. */
export interface Hold {
  /** The revision that the record describes. */
  readonly revision: number;
  /** The first version with the held code. */
  readonly specVersion: number;
  /** The revision that keeps running. Absent: the service was new, or stopped for a release. */
  readonly runs?: number;
  /** They had failed before the code was asked for, and do not hold it. */
  readonly ignored: readonly string[];
  /** They were rolled back since then. */
  readonly undone: readonly string[];
  /** They were stopped, scaled to 0 or removed after their failure. */
  readonly turnedOff?: readonly string[];
}

export interface OldService extends Service {
  readonly hold?: Hold;
  /** `provisionalSince`: when 0.10.0 made the write from a hold, beside a manager of 0.9.0. */
  readonly next?: NextSpec & { readonly provisionalSince?: number };
}

/** The code of one dependant of a cancelled migration. */
interface AllowedCode {
  readonly Service: string;
  readonly Image: string;
  /** The release that was rolled back had given the dependant another image. */
  readonly HadOtherImage?: true;
  /** Otherwise: the earlier values of the settings that it had changed. Empty: it was absent. */
  readonly Settings: Readonly<Record<string, string>>;
}

export interface OldCancellation extends Cancellation {
  /** The code that may run without the migration. */
  readonly Kept?: readonly AllowedCode[];
}

/** Returns the service's hold, which lasts until its code's update or first task begins. */
export function getHold(view: ClusterView, service: OldService): Hold | undefined {
  const { hold, revision = 1, updateStatus, jobStatus } = service;
  if (hold?.revision !== revision || updateStatus !== undefined) return undefined;
  const endsHold = (task: Task): boolean =>
    task.specVersion >= hold.specVersion && task.jobIteration === jobStatus?.iteration && hasBegun(task);
  return listTasks(view, service).some(endsHold) ? undefined : hold;
}

export function omitHold({ hold: _, ...service }: OldService): Service {
  return service;
}

/**
 * Whether the migration `job` was cancelled, and a dependant with this spec runs without it. Images
 * tell releases apart. One without a new image is recognized by the settings that it has changed.
 */
export function runsWithout(job: Service, { Name, TaskTemplate: { ContainerSpec } }: ServiceSpec): boolean {
  const { Kept = [] }: Partial<OldCancellation> = findCancellation(job) ?? {};
  const alike = Kept.filter(({ Image }) => Image === ContainerSpec.Image);
  if (Kept.some(({ HadOtherImage }) => HadOtherImage)) return alike.length > 0;
  const settings = readSettings(ContainerSpec);
  return alike.some(
    ({ Service, Settings }) =>
      Service === Name && Object.entries(Settings).every(([key, value]) => (settings.get(key) ?? '') === value),
  );
}

export function findStackHistory(view: ClusterView, { Labels }: ServiceSpec): StackHistory | undefined {
  return findHistory([...view.servicesBy('history', Labels[stackLabel] ?? '')]);
}
