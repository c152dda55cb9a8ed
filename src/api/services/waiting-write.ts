/**
 * A client of Docker's API reads back what it has posted, and waits until tasks run that. It would
 * take a service whose write waits for one that has converged. So such a client is shown the write
 * as an update that has replaced no task yet, and a dropped write as a paused update.
 */

import type { FastifyRequest } from 'fastify';
import { sameMode, sameService } from '../../model/equal.ts';
import { readsQueueHeader } from '../../model/messages/service-write.ts';
import type { Service } from '../../model/objects.ts';
import { isSameRelease, withRestart } from '../../model/releases/update.ts';
import { withVersions } from '../../model/services/file-versions.ts';
import { isJobSpec, jobStatusAfter } from '../../model/services/job.ts';
import { getWaitingSpec, isUnreleased, isWaiting } from '../../model/services/next-spec.ts';
import type { NextFailure } from '../../model/services/service.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { hasWorked, runsOnce } from '../../releases/change.ts';
import { revisedAt } from '../../releases/migration.ts';
import { findTurn } from '../../releases/turn.ts';
import { completionOf } from '../../tasks/outcome.ts';
import { findWrite, isFromDockersClient } from './commands.ts';

/** `current`: our own client, which is shown the service as it is stored. */
export type Reader = 'current' | 'docker' | 'other';

export function identifyReader(request: FastifyRequest): Reader {
  if (request.headers[readsQueueHeader] !== undefined) return 'current';
  return isFromDockersClient(request) ? 'docker' : 'other';
}

/** Returns the spec that the waiting write would give the service. */
export function findAskedSpec(service: Service): ServiceSpec | undefined {
  const rotation = isWaiting(service) ? service.next?.rotation : undefined;
  return rotation === undefined ? getWaitingSpec(service) : withVersions(service.spec, [rotation]);
}

/** Returns the service as the reader is shown it. */
export function presentService(view: ClusterView, service: Service, reader: Reader, now: number): Service {
  if (reader === 'current') return service;
  const { next } = service;
  const spec = findAskedSpec(service);
  if (next !== undefined && spec !== undefined) {
    const message = `update waits: ${findTurn(view, service, now)?.text}`;
    return {
      ...service,
      spec,
      previousSpec: service.spec,
      updateStatus: { state: 'updating', startedAt: next.at, message },
      // Docker's client waits for the run whose number it has read first.
      ...(next.spec && jobStatusAfter(service, spec, next.at)),
    };
  }
  const failure = findLatestFailure(service) ?? (reader === 'docker' ? findCausedFailure(view, service) : undefined);
  if (failure === undefined) return service;
  const message = `the update was dropped: ${failure.text}`;
  return { ...service, updateStatus: { state: 'paused', startedAt: next?.at ?? failure.at, message } };
}

/**
 * Returns the service as it is shown to the command of Docker's client that waits for its write.
 * Only that command may see this, since any other would post it back, or fail for no reason.
 */
export function presentToWriter(request: FastifyRequest, seen: Service): Service {
  const { spec, droppedWrites = 0 } = seen;
  const write = findWrite(request, spec.Name);
  if (write?.droppedWrites === undefined) return seen;
  if (droppedWrites > write.droppedWrites) {
    const message = 'the update was dropped: somebody has rolled it back or replaced it';
    return { ...seen, updateStatus: { state: 'paused', startedAt: revisedAt(seen), message } };
  }
  // The client ends its wait when as many new tasks run as the spec asks for, even if that is none.
  const asksForNone = isWaiting(seen) && spec.Mode.Replicated?.Replicas === 0;
  return asksForNone ? { ...seen, spec: { ...spec, Mode: { Replicated: { Replicas: 1 } } } } : seen;
}

/** Whether none of the service's tasks has the spec that the reader has posted. */
export function outdatesTasks(service: Service, reader: Reader): boolean {
  if (reader === 'current' || service.next === undefined || isUnreleased(service)) return false;
  return isWaiting(service) || findLatestFailure(service) !== undefined;
}

/**
 * Says what a client means that has read the waiting spec, and posts it back with a change. A
 * scaling or a restart is meant for the tasks that run, as with our client. Any other change joins
 * the waiting spec.
 */
export function interpretChange(service: Service, given: ServiceSpec): { spec: ServiceSpec; intent?: 'amend' } {
  const read = findAskedSpec(service);
  if (read === undefined) return { spec: given };
  // Each write of a job runs it, and its old code must not run again.
  if (isJobSpec(read) || !isSameRelease(read, given) || sameService(read, given))
    return { spec: given, intent: 'amend' };
  const scaled = sameMode(read.Mode, given.Mode) ? service.spec : { ...service.spec, Mode: given.Mode };
  return { spec: sameService({ ...read, Mode: given.Mode }, given) ? scaled : withRestart(scaled) };
}

/**
 * Returns why the service's write was dropped, unless a user has changed the service since. The
 * wait for that later change must not fail.
 */
function findLatestFailure(service: Service): NextFailure | undefined {
  const failure = service.next?.failure;
  return failure !== undefined && (isUnreleased(service) || !isChangedSince(service, failure.at)) ? failure : undefined;
}

/**
 * Returns why the write of a dependant was dropped, if this service is the cause and still has not
 * worked. Docker's `stack deploy` waits for one service after another, each without a limit, so it
 * would never get past a failed migration.
 */
function findCausedFailure(view: ClusterView, service: Service): NextFailure | undefined {
  const { Name } = service.spec;
  const failure = [...view.servicesBy('dependency', Name.toLowerCase())]
    .map(({ next }) => next?.failure)
    .find((one) => one?.dependency === Name && !isChangedSince(service, one.at));
  if (failure === undefined) return undefined;
  const isDone = runsOnce(view, service) ? completionOf(view, service) === 'succeeded' : hasWorked(view, service);
  return isDone ? undefined : failure;
}

function isChangedSince(service: Service, at: number): boolean {
  const { scaling, lastStep, startedAt = 0, jobStatus } = service;
  const scaledAt = scaling === undefined || scaling.at === lastStep?.at ? 0 : scaling.at;
  const sentAt = jobStatus?.schedule === undefined ? (jobStatus?.lastExecution ?? 0) : 0;
  return Math.max(revisedAt(service), scaledAt, startedAt, sentAt) > at;
}
