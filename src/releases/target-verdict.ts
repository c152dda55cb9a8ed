/**
 * Judges the published ports that were open before their target changed. Nodes check such a target
 * like a route's port, until a task has opened it. Pure.
 */

import { effectiveUpdateConfig } from '../model/defaults.ts';
import type { Service, Task } from '../model/objects.ts';
import { findChangedPort, listChangedTargets } from '../model/services/changed-targets.ts';
import { ownLabels } from '../model/services/labels.ts';
import type { ChangedTarget } from '../model/services/service.ts';
import type { StartVerdict } from '../model/services/start-verdict.ts';
import type { ClusterView } from '../model/view.ts';
import { describeClosedPort, locateListener } from '../tasks/closed-port.ts';
import { findOwnTarget } from '../tasks/ports/own-ports.ts';
import { isHealthyOn } from '../tasks/serving.ts';
import { isUpToDate } from '../tasks/up-to-date.ts';
import { listTasks } from './change.ts';
import { revisedAt } from './migration.ts';

/**
 * How long a program gets, by where it listens. One that listens nowhere gets its progress
 * deadline.
 */
export interface Patience {
  readonly listenMs: number;
  readonly otherPortMs: number;
}

/** Lists the service's records whose target a task has opened. */
export function listOpenedTargets(view: ClusterView, service: Service): readonly ChangedTarget[] {
  return listChangedTargets(service).filter((record) => isOpen(record, listReachedTasks(view, service, record)));
}

/** Returns the first failure among the changed targets, or else the first doubt. */
export function findChangedTargetsVerdict(
  view: ClusterView,
  service: Service,
  now: number,
  patience: Patience,
): StartVerdict | undefined {
  const verdicts = listChangedTargets(service).flatMap(
    (record) => findTargetVerdict(record, listReachedTasks(view, service, record), service, { now, ...patience }) ?? [],
  );
  return verdicts.find(({ HasFailed }) => HasFailed) ?? verdicts[0];
}

function findTargetVerdict(
  record: ChangedTarget,
  running: readonly Task[],
  service: Service,
  { now, listenMs, otherPortMs }: Patience & { readonly now: number },
): StartVerdict | undefined {
  if (running.length === 0 || isOpen(record, running)) return undefined;
  const { published, target } = record;
  // The oldest task counts, or the restarts of one replica would put the verdict off for ever.
  const runningSince = running.reduce((first, task) => Math.min(first, task.runningSince ?? now), now);
  const since = Math.max(revisedAt(service), runningSince);
  const doubt = { Reason: 'published-port', Message: `port ${target} is not open yet`, HasFailed: false } as const;
  const refusing = running.filter(({ status }) => status.routed?.closed.includes(target));
  // A node that has not reported by then cannot check the port.
  if (refusing.length === 0) return now < since + listenMs ? { ...doubt, At: since + listenMs } : undefined;
  const { Labels, UpdateConfig } = service.spec;
  const nowhere = ownLabels.progressDeadline.read(Labels);
  const patienceMs = { 'other-port': otherPortMs, 'other-address': listenMs, nowhere };
  const At =
    since + effectiveUpdateConfig(UpdateConfig).monitorMs + patienceMs[locateListener(target, refusing) ?? 'nowhere'];
  if (now < At) return { ...doubt, At };
  const telling = refusing.find(({ status }) => status.listeners !== undefined);
  const cause = describeClosedPort(target, telling, 'the target of the published port');
  return { ...doubt, Message: `published port ${published} worked before, but now ${cause}`, HasFailed: true, At };
}

/** Lists the healthy tasks of the present spec to which the port leads at its new target. */
function listReachedTasks(view: ClusterView, service: Service, record: ChangedTarget): readonly Task[] {
  const port = findChangedPort(service.spec, record);
  return listTasks(view, service)
    .filter((task) => isHealthyOn(task, view.get('node', task.nodeId)) && isUpToDate(task, service, view))
    .filter((task) => port !== undefined && findOwnTarget(task, port, service, view) === record.target);
}

function isOpen({ target }: ChangedTarget, running: readonly Task[]): boolean {
  return running.some(({ status }) => status.routed?.open.includes(target));
}
