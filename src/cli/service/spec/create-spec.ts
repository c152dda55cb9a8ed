/** `service create` flags → service spec, key for key what Docker's client posts. Pure. */

import { withDefaultTag } from '../../../client/images/image.ts';
import { defined, nonEmpty } from '../../../lib/defined.ts';
import { invalid } from '../../../lib/errors.ts';
import { getOwn } from '../../../lib/record.ts';
import { ownLabels } from '../../../model/services/labels.ts';
import type {
  ContainerSpec,
  GenericResource,
  Mount,
  NetworkAttachmentConfig,
  PortConfig,
  ServiceMode,
  ServiceSpec,
  TaskSpec,
  Ulimit,
} from '../../../model/spec.ts';
import { effectiveCapabilities, splitWords } from '../../../stack/file/values.ts';
import { labelMap } from '../../options.ts';
import type { CommonFlags } from './flags.ts';
import { flagLabels } from './label-flags.ts';
import { type FileReference, parseCredentialSpec } from './parse-values.ts';
import {
  gpus,
  healthcheck,
  logDriver,
  resources,
  restartPolicy,
  sharedMemory,
  updateConfig,
  withGpuDevice,
} from './policies.ts';
import { type RouteFlags, withRoutes } from './route-flags.ts';

export interface CreateFlags extends CommonFlags, RouteFlags {
  readonly config?: FileReference[];
  readonly constraint?: string[];
  readonly containerLabel?: string[];
  readonly dns?: string[];
  readonly dnsOption?: string[];
  readonly dnsSearch?: string[];
  readonly env?: string[];
  readonly envFile?: string[];
  readonly genericResource?: GenericResource[];
  readonly group?: string[];
  readonly host?: string[];
  readonly label?: string[];
  readonly leaveVolume?: string[];
  readonly mode?: string;
  readonly mount?: Mount[];
  readonly name?: string;
  readonly network?: NetworkAttachmentConfig[];
  readonly placementPref?: string[];
  readonly publish?: PortConfig[][];
  readonly secret?: FileReference[];
  readonly sysctl?: string[];
  readonly ulimit?: Ulimit[];
}

export interface CreateInput {
  readonly image: string;
  readonly args: readonly string[];
  readonly flags: CreateFlags;
  /** Lines of the files named by `--env-file`, already read. */
  readonly envFileLines: readonly string[];
  readonly environment: Readonly<Record<string, string | undefined>>;
}

/**
 * Builds the spec of a new service. The caller still has to resolve secrets, configs and networks.
 */
export function createSpec(input: CreateInput): ServiceSpec {
  const { flags } = input;
  const update = updateConfig(flags, 'update', undefined);
  const rollback = updateConfig(flags, 'rollback', undefined);
  const mode = serviceMode(flags);
  if ((mode.ReplicatedJob ?? mode.GlobalJob) !== undefined && (update ?? rollback) !== undefined) {
    throw invalid('update and rollback configuration is not supported for jobs');
  }
  const ports = (flags.publish ?? []).flat();
  return {
    Name: flags.name ?? '',
    Labels: withGpuDevice({ ...withRoutes(labelMap(flags.label), flags), ...flagLabels(flags) }, flags),
    TaskTemplate: taskSpec(input),
    Mode: mode,
    ...defined({ UpdateConfig: update, RollbackConfig: rollback }),
    EndpointSpec: { Mode: flags.endpointMode ?? 'vip', ...nonEmpty({ Ports: ports }) },
  };
}

function serviceMode(flags: CreateFlags): ServiceMode {
  const isScheduled = ownLabels.schedule.name in flagLabels(flags);
  const { mode = isScheduled ? 'replicated-job' : 'replicated', replicas, maxConcurrent, replicasMaxPerNode } = flags;
  if (maxConcurrent !== undefined && mode !== 'replicated-job') {
    throw invalid('max-concurrent can only be used with replicated-job mode');
  }
  switch (mode) {
    case 'replicated':
      return { Replicated: defined({ Replicas: replicas }) };
    case 'replicated-job':
      return { ReplicatedJob: { MaxConcurrent: maxConcurrent ?? replicas ?? 1, TotalCompletions: replicas ?? 1 } };
    case 'global':
    case 'global-job':
      if (replicas !== undefined) throw invalid('replicas can only be used with replicated or replicated-job mode');
      if ((replicasMaxPerNode ?? 0) > 0) {
        throw invalid('replicas-max-per-node can only be used with replicated or replicated-job mode');
      }
      return mode === 'global' ? { Global: {} } : { GlobalJob: {} };
    default:
      throw invalid(`Unknown mode: ${mode}, only replicated and global supported`);
  }
}

function taskSpec(input: CreateInput): TaskSpec {
  const { flags } = input;
  const base = resources(flags, undefined);
  return {
    ContainerSpec: containerSpec(input),
    Resources: {
      ...base,
      Reservations: {
        ...base.Reservations,
        ...nonEmpty({ GenericResources: [...(flags.genericResource ?? []), ...gpus(flags)] }),
      },
    },
    Placement: nonEmpty({
      Constraints: flags.constraint,
      Preferences: flags.placementPref?.map((descriptor) => ({ Spread: { SpreadDescriptor: descriptor } })),
      MaxReplicas: flags.replicasMaxPerNode || undefined,
    }),
    ...nonEmpty({
      RestartPolicy: restartPolicy(flags, undefined),
      Networks: flags.network,
      LogDriver: logDriver(flags, undefined),
    }),
    ForceUpdate: 0,
  };
}

function containerSpec(input: CreateInput): ContainerSpec {
  const { flags } = input;
  const { entrypoint, credentialSpec } = flags;
  const capabilities = effectiveCapabilities(flags.capAdd ?? [], flags.capDrop ?? []);
  return {
    Image: withDefaultTag(input.image),
    Init: flags.init ?? false,
    DNSConfig: nonEmpty({ Nameservers: flags.dns, Search: flags.dnsSearch, Options: flags.dnsOption }),
    ...defined({ Command: entrypoint === undefined ? undefined : splitWords(entrypoint) }),
    ...nonEmpty({
      Labels: labelMap(flags.containerLabel),
      Args: input.args,
      Env: environmentOf(input),
      Hostname: flags.hostname,
      Dir: flags.workdir,
      User: flags.user,
      Groups: flags.group,
      StopSignal: flags.stopSignal,
      StopGracePeriod: flags.stopGracePeriod,
      Healthcheck: healthcheck(flags, undefined),
      Isolation: flags.isolation,
      OomScoreAdj: flags.oomScoreAdj,
      TTY: flags.tty || undefined,
      ReadOnly: flags.readOnly || undefined,
      Mounts: [...(flags.mount ?? []), ...sharedMemory(flags)],
      Hosts: flags.host,
      Sysctls: labelMap(flags.sysctl),
      CapabilityAdd: capabilities.add,
      CapabilityDrop: capabilities.drop,
      Ulimits: flags.ulimit,
      Privileges: credentialSpec === undefined ? undefined : { CredentialSpec: parseCredentialSpec(credentialSpec) },
    }),
  };
}

/**
 * Merges the variables from files, and then those from flags. The last value of a name wins. A name
 * without a value gets its value from the CLI's environment.
 */
export function environmentOf(input: Pick<CreateInput, 'flags' | 'envFileLines' | 'environment'>): string[] {
  const values = new Map<string, string>();
  for (const entry of [...input.envFileLines, ...(input.flags.env ?? [])]) {
    const resolved = resolveEnv(entry, input.environment);
    values.set(resolved.split('=', 1)[0] ?? '', resolved);
  }
  return [...values.values()];
}

export function resolveEnv(entry: string, environment: Readonly<Record<string, string | undefined>>): string {
  if (entry === '' || entry.startsWith('=')) throw invalid(`invalid environment variable: ${entry}`);
  if (entry.includes('=')) return entry;
  const own = getOwn(environment, entry);
  return own === undefined ? entry : `${entry}=${own}`;
}
