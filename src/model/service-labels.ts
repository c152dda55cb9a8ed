/** Service labels for orchestrator settings that Docker's spec has no field for. */
import { invalid } from '../lib/errors.ts';
import { durationLabel } from './duration-label.ts';
import { hostAccess } from './rules/host.ts';
import type { Labels } from './spec.ts';

/** The stack that an object belongs to. */
export const stackLabel = 'com.docker.stack.namespace';

/** How long the orchestrator waits for tasks on a node that is down before it replaces them. */
export const failoverDelayLabel = durationLabel('tscluster.failover-delay', '24h');

export function failoverDelayMs(labels: Labels | undefined): number {
  return failoverDelayLabel.read(labels) ?? 0;
}

/**
 * How long a new task of a rolling update may take until it runs; then it has failed. `0` = no
 * limit.
 */
export const progressDeadlineLabel = durationLabel('tscluster.update.progress-deadline');
/** SwarmKit has no limit, so one hanging pull blocks an update. */
const progressDeadlineDefaultMs = 10 * 60_000;

/** Infinite for `0`. */
export function progressDeadlineMs(labels: Labels | undefined): number {
  const deadlineMs = progressDeadlineLabel.read(labels) ?? progressDeadlineDefaultMs;
  return deadlineMs === 0 ? Number.POSITIVE_INFINITY : deadlineMs;
}

/**
 * How long a task keeps running after the last node stops routing to it, so that in-flight requests
 * finish.
 */
export const drainDelayLabel = durationLabel('tscluster.drain-delay', '60s');
const drainDelayDefaultMs = 1000;

export function drainDelayMs(labels: Labels | undefined): number {
  return drainDelayLabel.read(labels) ?? drainDelayDefaultMs;
}

/**
 * Services that must start before this one when it is new:
 * `db=service_healthy,queue=service_started`.
 */
export const dependsOnLabel = 'tscluster.depends-on';
/** Compose's `depends_on` conditions. */
export const startConditions = ['service_started', 'service_healthy', 'service_completed_successfully'] as const;
export type StartCondition = (typeof startConditions)[number];

/** Skips invalid entries; `checkServiceLabels` rejects them. */
export function dependenciesOf(
  labels: Labels | undefined,
): readonly { readonly name: string; readonly condition: StartCondition }[] {
  return dependsOn(labels)
    .split(',')
    .flatMap((part) => {
      const [name = '', word] = part.split('=');
      const condition = startConditions.find((known) => known === word);
      return name === '' || condition === undefined ? [] : [{ name, condition }];
    });
}

function dependsOn(labels: Labels = {}): string {
  return Object.hasOwn(labels, dependsOnLabel) ? (labels[dependsOnLabel] ?? '') : '';
}

/**
 * `false`: a task of a replicated service does not return to the node with its plain volume, but
 * starts on any node with an empty one.
 */
export const stickyLabel = 'tscluster.sticky';

export function isSticky(labels: Labels = {}): boolean {
  return !Object.hasOwn(labels, stickyLabel) || labels[stickyLabel] !== 'false';
}

/** Errors: `invalid`. */
export function checkServiceLabels(labels: Labels): void {
  hostAccess(labels);
  const sticky = Object.hasOwn(labels, stickyLabel) ? labels[stickyLabel] : 'true';
  if (sticky !== 'true' && sticky !== 'false')
    throw invalid(`label ${stickyLabel}: use true or false, not "${sticky}"`);
  for (const label of [failoverDelayLabel, progressDeadlineLabel, drainDelayLabel]) label.check(labels);
  const text = dependsOn(labels);
  if (text === '' || dependenciesOf(labels).length === text.split(',').length) return;
  throw invalid(`label ${dependsOnLabel}: use SERVICE=CONDITION, with one of ${startConditions.join(', ')}`);
}
