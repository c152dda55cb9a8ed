/** The cluster's settings that differ from their defaults, under the flags of `update`. */

import {
  addressPoolsLabel,
  certGraceLabel,
  failoverBrakeLabel,
  logRetentionLabel,
  nodeGraceLabel,
  rebalanceLabel,
} from '../../model/cluster/labels.ts';
import { defaultClusterSpec } from '../../model/defaults.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { formatDuration } from '../../model/values/duration.ts';
import { settingLabels } from './setting-flags.ts';

type Setting = readonly [flag: string, value: string | undefined];

const labels: typeof settingLabels = {
  ...settingLabels,
  addrPoolAdd: { name: addressPoolsLabel },
  certGrace: certGraceLabel,
  failoverBrake: failoverBrakeLabel,
  logRetention: logRetentionLabel,
  nodeGrace: nodeGraceLabel,
  rebalance: rebalanceLabel,
};

/**
 * Lists the changed settings, sorted by flag. `--data-path` is missing, because the data path is no
 * part of the spec.
 */
export function changedSettings(spec: Partial<ClusterSpec>): readonly string[] {
  const defaults = new Map(settingsOf(defaultClusterSpec));
  return settingsOf(spec)
    .filter(([flag, value]) => value !== undefined && value !== defaults.get(flag))
    .map(([flag, value]) => `${flag}: ${value}`)
    .sort();
}

function settingsOf(spec: Partial<ClusterSpec>): readonly Setting[] {
  const { CAConfig, Dispatcher, EncryptionConfig, Labels, Orchestration, TaskDefaults } = spec;
  const duration = (nanos: number | undefined) => (nanos === undefined ? undefined : formatDuration(nanos));
  const logOptions = Object.entries(TaskDefaults?.LogDriver?.Options ?? {});
  return [
    ['--autolock', EncryptionConfig?.AutoLockManagers?.toString()],
    ['--cert-expiry', duration(CAConfig?.NodeCertExpiry)],
    ['--dispatcher-heartbeat', duration(Dispatcher?.HeartbeatPeriod)],
    ['--log-driver', TaskDefaults?.LogDriver?.Name],
    ...logOptions.map(([key, value]): Setting => ['--log-opt', `${key}=${value}`]),
    ['--task-history-limit', Orchestration?.TaskHistoryRetentionLimit?.toString()],
    ...Object.entries(labels).map(([key, { name }]): Setting => [flagOf(key), Labels?.[name]]),
  ];
}

function flagOf(key: string): string {
  return `--${key.replace(/[A-Z]/g, '-$&').toLowerCase()}`;
}
