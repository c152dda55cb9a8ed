/**
 * Groups of settings in a service spec. One flag of a group fills the others with defaults. Create
 * and update share them.
 */

import { defined } from '../../../lib/defined.ts';
import { invalid } from '../../../lib/errors.ts';
import { defaultRestartPolicy, defaultUpdateConfig } from '../../../model/defaults.ts';
import { allGpus } from '../../../model/rules/host.ts';
import { ownLabels } from '../../../model/services/labels.ts';
import type {
  GenericResource,
  Healthcheck,
  Labels,
  Mount,
  ResourceRequirements,
  RestartPolicy,
  TaskSpec,
  UpdateConfig,
} from '../../../model/spec.ts';
import { labelMap } from '../../options.ts';
import type { CommonFlags } from './flags.ts';

export function restartPolicy(flags: CommonFlags, current: RestartPolicy | undefined): RestartPolicy | undefined {
  const { restartCondition, restartDelay, restartMaxAttempts, restartWindow } = flags;
  if ([restartCondition, restartDelay, restartMaxAttempts, restartWindow].every((value) => value === undefined))
    return current;
  const window = restartWindow ?? current?.Window;
  return {
    Condition: restartCondition ?? current?.Condition ?? defaultRestartPolicy.Condition,
    Delay: restartDelay ?? current?.Delay ?? defaultRestartPolicy.Delay,
    MaxAttempts: restartMaxAttempts ?? current?.MaxAttempts ?? defaultRestartPolicy.MaxAttempts,
    ...defined({ Window: window }),
  };
}

export function updateConfig(
  flags: CommonFlags,
  kind: 'update' | 'rollback',
  current: UpdateConfig | undefined,
): UpdateConfig | undefined {
  const given =
    kind === 'update'
      ? {
          Parallelism: flags.updateParallelism,
          Delay: flags.updateDelay,
          FailureAction: flags.updateFailureAction,
          Monitor: flags.updateMonitor,
          MaxFailureRatio: flags.updateMaxFailureRatio,
          Order: flags.updateOrder,
        }
      : {
          Parallelism: flags.rollbackParallelism,
          Delay: flags.rollbackDelay,
          FailureAction: flags.rollbackFailureAction,
          Monitor: flags.rollbackMonitor,
          MaxFailureRatio: flags.rollbackMaxFailureRatio,
          Order: flags.rollbackOrder,
        };
  const set = Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined));
  if (Object.keys(set).length === 0) return current;
  // An order that the user has not named stays out, because its default depends on the service.
  const { Delay: _, Order: __, ...defaults } = defaultUpdateConfig;
  return { ...defaults, ...current, ...set };
}

/**
 * Turns `--shm-size` into a tmpfs on /dev/shm. Docker's specs have no field for the size of shared
 * memory, but this mount has the same effect.
 */
export function sharedMemory({ shmSize }: CommonFlags): readonly Mount[] {
  return shmSize === undefined ? [] : [{ Type: 'tmpfs', Target: '/dev/shm', TmpfsOptions: { SizeBytes: shmSize } }];
}

/**
 * Applies `--gpus` to the service's labels: `all` adds a device, and a count takes that device away
 * again.
 */
export function withGpuDevice(labels: Labels, { gpus: count }: CommonFlags): Labels {
  if (count === undefined) return labels;
  const { [ownLabels.devices.name]: text = '', ...others } = labels;
  const devices = text.split(',').filter((device) => !['', allGpus].includes(device.trim()));
  if (count === 'all') devices.push(allGpus);
  return devices.length === 0 ? others : { ...others, [ownLabels.devices.name]: devices.join(',') };
}

/** Turns the count of `--gpus` into a generic resource, which is how nodes report their GPUs. */
export function gpus({ gpus: count }: CommonFlags): readonly GenericResource[] {
  return count === undefined || count === 'all' ? [] : [{ DiscreteResourceSpec: { Kind: 'GPU', Value: count } }];
}

export function healthcheck(flags: CommonFlags, current: Healthcheck | undefined): Healthcheck | undefined {
  const timing = {
    Interval: flags.healthInterval,
    Timeout: flags.healthTimeout,
    Retries: flags.healthRetries,
    StartPeriod: flags.healthStartPeriod,
    StartInterval: flags.healthStartInterval,
  };
  const given = Object.fromEntries(Object.entries(timing).filter(([, value]) => value !== undefined));
  const any = flags.healthCmd !== undefined || Object.keys(given).length > 0;
  if (!flags.healthcheck) {
    if (any) throw invalid('--no-healthcheck conflicts with --health-* options');
    return { Test: ['NONE'] };
  }
  if (!any) return current;
  const unchanged = current?.Test?.[0] === 'NONE' ? {} : current;
  const test =
    flags.healthCmd === undefined ? {} : { Test: flags.healthCmd === '' ? [] : ['CMD-SHELL', flags.healthCmd] };
  return { ...unchanged, ...test, ...given };
}

export function resources(flags: CommonFlags, current: ResourceRequirements | undefined): ResourceRequirements {
  const limits = { NanoCPUs: flags.limitCpu, MemoryBytes: flags.limitMemory, Pids: flags.limitPids };
  const reservations = { NanoCPUs: flags.reserveCpu, MemoryBytes: flags.reserveMemory };
  return {
    ...current,
    Limits: { ...current?.Limits, ...defined(limits) },
    Reservations: { ...current?.Reservations, ...defined(reservations) },
  };
}

/**
 * Applies `--log-driver` and `--log-opt`. Without `--log-driver`, the options apply to the
 * service's current driver or the default.
 */
export function logDriver(
  flags: Pick<CommonFlags, 'logDriver' | 'logOpt'>,
  current: TaskSpec['LogDriver'],
): TaskSpec['LogDriver'] {
  const name = flags.logDriver || current?.Name;
  if (!flags.logDriver && (flags.logOpt ?? []).length === 0) return current;
  return { ...defined({ Name: name }), Options: labelMap(flags.logOpt) };
}
