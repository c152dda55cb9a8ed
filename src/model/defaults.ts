/**
 * Docker's defaults (docs.docker.com/reference/cli/docker/service/create). Specs are stored as
 * given, and defaults are applied where a value is used. The rule book (`rules`) takes them from
 * here.
 */
import type { ClusterSpec, Healthcheck, RestartPolicy, ServiceSpec, TaskSpec, UpdateConfig } from './spec.ts';

const second = 1_000_000_000;

export const defaultStopGrace = 10 * second;

/** The settings of a health check that apply if neither the service nor its image sets them. */
export const defaultHealthcheck = {
  Interval: 30 * second,
  Timeout: 30 * second,
  StartPeriod: 0,
  StartInterval: 5 * second,
  Retries: 3,
} satisfies Healthcheck;

/** In each of these three lists, the first value is the default. */
export const restartConditions = ['any', 'none', 'on-failure'] as const;
export const failureActions = ['pause', 'continue', 'rollback'] as const;
export const updateOrders = ['stop-first', 'start-first'] as const;

/**
 * Returns the given choice if it is known, and otherwise the default. Docker's clients send an
 * empty text for the default.
 */
function choiceOf<const T extends string>(values: readonly [T, ...T[]], given: string | undefined): T {
  return values.find((value) => value === given) ?? values[0];
}

export const defaultRestartPolicy = {
  Condition: restartConditions[0],
  Delay: 5 * second,
  /** 0 = no limit. */
  MaxAttempts: 0,
} satisfies RestartPolicy;

export interface EffectiveRestartPolicy {
  readonly condition: (typeof restartConditions)[number];
  readonly delayMs: number;
  /** 0 = no limit. */
  readonly maxAttempts: number;
  /** 0 = unbounded. */
  readonly windowMs: number;
}

export function effectiveRestartPolicy(policy: RestartPolicy | undefined): EffectiveRestartPolicy {
  return {
    condition: choiceOf(restartConditions, policy?.Condition),
    delayMs: nanosToMs(policy?.Delay ?? defaultRestartPolicy.Delay),
    maxAttempts: policy?.MaxAttempts ?? defaultRestartPolicy.MaxAttempts,
    windowMs: nanosToMs(policy?.Window ?? 0),
  };
}

export const defaultUpdateConfig = {
  Parallelism: 1,
  Delay: 0,
  FailureAction: failureActions[0],
  Monitor: 5 * second,
  MaxFailureRatio: 0,
  Order: updateOrders[0],
} satisfies UpdateConfig;

export interface EffectiveUpdateConfig {
  /** 0 = all at once. */
  readonly parallelism: number;
  readonly delayMs: number;
  readonly monitorMs: number;
  readonly failureAction: (typeof failureActions)[number];
  readonly maxFailureRatio: number;
  readonly order: (typeof updateOrders)[number];
}

/**
 * Applies the defaults to the settings of an update. `docker stack deploy` sends empty values for
 * defaults. Parallelism 0 means "all at once".
 */
export function effectiveUpdateConfig(config: UpdateConfig | undefined): EffectiveUpdateConfig {
  return {
    parallelism: config?.Parallelism ?? defaultUpdateConfig.Parallelism,
    delayMs: nanosToMs(config?.Delay ?? defaultUpdateConfig.Delay),
    monitorMs: nanosToMs(config?.Monitor || defaultUpdateConfig.Monitor),
    failureAction: choiceOf(failureActions, config?.FailureAction),
    maxFailureRatio: config?.MaxFailureRatio ?? defaultUpdateConfig.MaxFailureRatio,
    order: choiceOf(updateOrders, config?.Order),
  };
}

export const defaultClusterSpec: ClusterSpec = {
  Name: 'default',
  Labels: {},
  Orchestration: { TaskHistoryRetentionLimit: 5 },
  Raft: {
    SnapshotInterval: 10_000,
    KeepOldSnapshots: 0,
    LogEntriesForSlowFollowers: 500,
    ElectionTick: 10,
    HeartbeatTick: 1,
  },
  Dispatcher: { HeartbeatPeriod: 1 * second },
  CAConfig: { NodeCertExpiry: 90 * 24 * 3600 * second },
  TaskDefaults: {},
  EncryptionConfig: { AutoLockManagers: false },
};

export function nanosToMs(nanos: number): number {
  return Math.round(nanos / 1e6);
}

export function replicasOf(spec: Pick<ServiceSpec, 'Mode'>): number {
  return spec.Mode.Replicated?.Replicas ?? 1;
}

export function stopGraceMs(spec: TaskSpec): number {
  return nanosToMs(spec.ContainerSpec.StopGracePeriod ?? defaultStopGrace);
}

/**
 * Returns the size of a replicated job. Without a total every concurrent task completes once, as in
 * Docker's API.
 */
export function jobSizeOf(spec: Pick<ServiceSpec, 'Mode'>): {
  readonly maxConcurrent: number;
  readonly totalCompletions: number;
} {
  const maxConcurrent = spec.Mode.ReplicatedJob?.MaxConcurrent ?? 1;
  return { maxConcurrent, totalCompletions: spec.Mode.ReplicatedJob?.TotalCompletions ?? maxConcurrent };
}
