/** Finds out whether a stack's services will run different releases after its rollback. Pure. */
import { listed } from '../../lib/listed.ts';
import type { ApiRevision } from '../../model/messages/api-types.ts';
import { hasSchedule } from '../../model/services/job.ts';

/** What one service will run. */
export interface Destination {
  readonly name: string;
  readonly history: readonly ApiRevision[];
  readonly runs: ApiRevision;
  /**
   * The revision that the service had before the deploy. Absent: the rollback leaves the service
   * alone.
   */
  readonly before?: number;
}

/**
 * Two revisions without a deploy number may belong to one deploy if they are this close in time.
 */
const sameDeployMs = 5_000;

/**
 * Warns if some services will run an earlier release than others after the rollback. Those others
 * have worked in the later release, so only the user knows whether they may stay on it.
 */
export function warnOfMixedReleases(services: readonly Destination[]): readonly string[] {
  const isAhead = (one: Destination, other: Destination): boolean =>
    one !== other && listMissed(other).some((missed) => isOfItsDeploy(one, missed, other));
  const ahead = services.filter((one) => services.some((other) => isAhead(one, other))).map(({ name }) => name);
  const behind = services.filter((other) => services.some((one) => isAhead(one, other))).map(({ name }) => name);
  if (ahead.length === 0) return [];
  const isScheduled = ({ name, runs }: Destination): boolean => !behind.includes(name) || hasSchedule(runs.Spec.Labels);
  if (services.every(isScheduled)) {
    return [
      `${listed(behind)} will run an earlier release than ${listed(ahead)}, because a scheduled job returns to the last release that it has run. To give all the same release, deploy that release's stack file again`,
    ];
  }
  return [
    `${listed(behind)} will run an earlier release than ${listed(ahead)}, because an earlier deploy took effect only in part. To go further back, choose from "tscluster service history ${ahead[0]}", and run "tscluster service rollback --to REVISION ${ahead[0]}"`,
  ];
}

function getOrigin({ history, runs }: Destination): ApiRevision {
  return history.find(({ Revision }) => Revision === runs.Origin) ?? runs;
}

/**
 * Lists the revisions from before the last deploy that brought later code than the service will
 * run.
 */
function listMissed(service: Destination): readonly ApiRevision[] {
  const { history, before = 0 } = service;
  const first = getOrigin(service).Revision;
  return history.filter(({ Revision, Origin }) => Origin === undefined && Revision > first && Revision <= before);
}

/** Whether `missed`, a revision of `other`, came with the deploy whose code `service` will run. */
function isOfItsDeploy(service: Destination, missed: ApiRevision, other: Destination): boolean {
  const origin = getOrigin(service);
  if (origin.Deploy !== undefined && missed.Deploy !== undefined) return origin.Deploy === missed.Deploy;
  const gapMs = measureGapMs(origin, missed);
  // Two deploys can be seconds apart, so neither revision may have a closer partner.
  const hasCloser = (revision: ApiRevision, { history }: Destination): boolean =>
    history.some((partner) => partner.Origin === undefined && measureGapMs(revision, partner) < gapMs);
  return gapMs < sameDeployMs && !hasCloser(origin, other) && !hasCloser(missed, service);
}

function measureGapMs(one: ApiRevision, other: ApiRevision): number {
  return Math.abs(Date.parse(one.Since) - Date.parse(other.Since));
}
