/** Merges and validates changes to the cluster spec. Pure. */

import { invalid, unsupported } from '../../lib/errors.ts';
import { defaultClusterSpec, nanosToMs } from '../defaults.ts';
import { checkRouteSettings } from '../routes/settings.ts';
import type { ClusterSpec } from '../spec.ts';
import { logLimits } from '../values/log-options.ts';
import { certGraceLabel, failoverBrakeLabel, logRetentionLabel, nodeGraceLabel, rebalanceLabel } from './labels.ts';

const hour = 3_600_000_000_000;

/** Settings that are absent or zero keep their value. */
export type ClusterChanges = { readonly [K in keyof ClusterSpec]?: Partial<ClusterSpec[K]> };

/**
 * Merges changes into the stored spec. Docker's clients send zero for settings that they do not
 * change.
 */
export function mergeClusterSpec(stored: ClusterSpec, given: ClusterChanges): ClusterSpec {
  return {
    Name: given.Name || stored.Name,
    Labels: given.Labels === undefined ? stored.Labels : (given.Labels as ClusterSpec['Labels']),
    Orchestration: { ...stored.Orchestration, ...given.Orchestration },
    Raft: { ...stored.Raft, ...nonZero(given.Raft) },
    Dispatcher: { ...stored.Dispatcher, ...nonZero(given.Dispatcher) },
    CAConfig: { ...stored.CAConfig, ...nonZero(given.CAConfig) },
    TaskDefaults: { ...stored.TaskDefaults, ...given.TaskDefaults },
    EncryptionConfig: { ...stored.EncryptionConfig, ...given.EncryptionConfig },
  };
}

function nonZero<T extends object>(group: T | undefined): Partial<T> {
  return Object.fromEntries(Object.entries(group ?? {}).filter(([, value]) => value !== 0)) as Partial<T>;
}

/**
 * Checks a cluster spec, at `init` and at later changes. Errors: `invalid`; `unimplemented` for
 * settings that would have no effect.
 */
export function checkClusterSpec(spec: ClusterSpec, stored: ClusterSpec): void {
  if (spec.Name !== stored.Name) throw invalid(`swarm spec must be named "${stored.Name}"`);
  logLimits(spec.TaskDefaults.LogDriver);
  if (spec.CAConfig.NodeCertExpiry < hour) throw invalid('minimum certificate expiry time is 1h0m0s');
  if (spec.Dispatcher.HeartbeatPeriod < 0) throw invalid('heartbeat time period cannot be a negative duration');
  if (spec.Dispatcher.HeartbeatPeriod === 0) throw invalid('heartbeat time period cannot be zero');
  if (!Number.isSafeInteger(spec.Orchestration.TaskHistoryRetentionLimit)) throw invalid('invalid task history limit');
  checkNodeGrace(spec);
  certGraceLabel.parse(spec.Labels);
  failoverBrakeLabel.parse(spec.Labels);
  logRetentionLabel.parse(spec.Labels);
  checkRouteSettings(spec.Labels);
  rebalanceLabel.parse(spec.Labels);
  checkRaft(spec.Raft);
}

function checkNodeGrace({ Labels: labels, Dispatcher: { HeartbeatPeriod: period } }: ClusterSpec): void {
  nodeGraceLabel.parse(labels);
  const graceMs = nodeGraceLabel.read(labels);
  if (graceMs === undefined || graceMs >= 2 * nanosToMs(period)) return;
  throw invalid(`label ${nodeGraceLabel.name}: "${labels[nodeGraceLabel.name]}" is less than two heartbeat periods`);
}

/**
 * Refuses changes of the Raft settings that would have no effect: managers have fixed election
 * times, and each snapshot replaces the one before it.
 */
function checkRaft(raft: ClusterSpec['Raft']): void {
  for (const key of ['KeepOldSnapshots', 'ElectionTick', 'HeartbeatTick'] as const) {
    if (raft[key] !== defaultClusterSpec.Raft[key]) throw unsupported(`changing Raft.${key} is`);
  }
}
