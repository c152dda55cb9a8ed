/**
 * The rule book for services: one row per option, with its type, check and default. It drives API
 * decoding, spec comparison, and validation in stack files, the control API and nodes, so a service
 * is accepted exactly when the cluster can run it. The control API adds the checks that depend on
 * other objects.
 */

import { invalid, unsupported } from '../../lib/errors.ts';
import {
  defaultRestartPolicy,
  defaultUpdateConfig,
  failureActions,
  restartConditions,
  updateOrders,
} from '../defaults.ts';
import { isExclusive } from '../lease.ts';
import { checkAutoscale } from '../schedules/autoscale.ts';
import { isJobSpec } from '../services/job.ts';
import { checkServiceLabels, ownLabels } from '../services/labels.ts';
import type {
  EndpointSpec,
  GenericResource,
  NetworkAttachmentConfig,
  Placement,
  Platform,
  PortConfig,
  ResourceRequirements,
  Resources,
  RestartPolicy,
  ServiceMode,
  ServiceSpec,
  TaskSpec,
  UpdateConfig,
} from '../spec.ts';
import { parseConstraint } from '../values/constraint.ts';
import { parseAddress } from '../values/ip.ts';
import { logLimits } from '../values/log-options.ts';
import { checkName } from '../values/names.ts';
import { findDuplicatePort, publishMode } from '../values/ports.ts';
import { checkTemplateSizes } from '../values/template.ts';
import { safeUpdateConfig } from '../volumes/data-folders.ts';
import { containerRules, notNegative } from './container.ts';
import { choice, float, integer, labels, list, object, option, string, type Type, unsigned } from './types.ts';

const replicasMax = 100_000;
/** The most published ports of a service, which is the number of ports in the automatic range. */
const portsMax = 2_768;
const cpuMin = 1_000_000;
const memoryMin = 4 * 1024 * 1024;

const cpus = option(integer, {
  check(nanos) {
    if (nanos !== 0 && nanos < cpuMin) {
      throw invalid(`invalid cpu value ${nanos / 1e9}: Must be at least ${cpuMin / 1e9}`);
    }
  },
});
const memory = option(integer, {
  check(bytes) {
    if (bytes !== 0 && bytes < memoryMin) throw invalid(`invalid memory value ${bytes}: Must be at least 4MiB`);
  },
});

const genericResource = object<GenericResource>(
  {
    DiscreteResourceSpec: object<NonNullable<GenericResource['DiscreteResourceSpec']>>(
      { Kind: string, Value: integer },
      { zero: { Kind: '', Value: 0 } },
    ),
    NamedResourceSpec: object<NonNullable<GenericResource['NamedResourceSpec']>>(
      { Kind: string, Value: string },
      { zero: { Kind: '', Value: '' } },
    ),
  },
  {
    check({ DiscreteResourceSpec: discrete, NamedResourceSpec: named }) {
      if (discrete === undefined && named !== undefined) {
        throw invalid('invalid generic-resource request, only Discrete type allowed');
      }
      if (discrete === undefined || discrete.Kind === '' || discrete.Value < 0) {
        throw invalid('invalid generic-resource request: kind and a non-negative value are needed');
      }
    },
  },
);

const resources = object<ResourceRequirements>(
  {
    Limits: object<NonNullable<ResourceRequirements['Limits']>>({
      NanoCPUs: cpus,
      MemoryBytes: memory,
      Pids: option(integer, { check: notNegative('invalid pids limit:') }),
    }),
    Reservations: object<Resources>({ NanoCPUs: cpus, MemoryBytes: memory, GenericResources: list(genericResource) }),
  },
  { refused: { SwapBytes: 'swap limits are', MemorySwappiness: 'swap settings are' } },
);

const restartPolicy = object<RestartPolicy>({
  Condition: choice(restartConditions, (condition) => invalid(`invalid RestartCondition: "${condition}"`)),
  Delay: option(integer, { check: notNegative('TaskSpec: restart-delay'), default: defaultRestartPolicy.Delay }),
  MaxAttempts: unsigned,
  Window: option(integer, { check: notNegative('TaskSpec: restart-window') }),
});

type Preference = NonNullable<Placement['Preferences']>[number];
const placement = object<Placement>({
  Constraints: option(list(string), { check: (expressions) => expressions.map(parseConstraint) }),
  Preferences: list(
    object<Preference>({
      Spread: object<NonNullable<Preference['Spread']>>(
        { SpreadDescriptor: string },
        { zero: { SpreadDescriptor: '' } },
      ),
    }),
  ),
  MaxReplicas: unsigned,
  Platforms: list(object<Platform>({ Architecture: string, OS: string })),
});

export const attachments = list(
  object<NetworkAttachmentConfig>(
    { Target: string, Aliases: list(string), DriverOpts: labels },
    { zero: { Target: '' } },
  ),
);

const taskOptions = object<TaskSpec>(
  {
    ContainerSpec: containerRules,
    Resources: resources,
    RestartPolicy: restartPolicy,
    Placement: placement,
    Networks: attachments,
    LogDriver: object<NonNullable<TaskSpec['LogDriver']>>(
      { Name: option(string, { default: 'json-file' }), Options: labels },
      { check: logLimits },
    ),
    ForceUpdate: unsigned,
    Runtime: choice(['container'], (runtime) => unsupported(`task runtime "${runtime}" is`)),
  },
  {
    zero: { ContainerSpec: { Image: '' } },
    refused: { PluginSpec: 'plugin services are', NetworkAttachmentSpec: 'network attachment tasks are' },
    check({ ContainerSpec: { Sysctls: sysctls = {} }, Networks: networks = [] }) {
      const sysctl = Object.keys(sysctls).find((name) => name.startsWith('net.'));
      if (sysctl !== undefined && networks.some(({ Target }) => Target === 'host')) {
        throw invalid(`sysctl '${sysctl}' is not allowed in the host's network namespace`);
      }
    },
  },
);

export const taskRules: Type<TaskSpec> = {
  ...taskOptions,
  check(TaskTemplate) {
    checkTemplateSizes([{ TaskTemplate }]);
    taskOptions.check(TaskTemplate);
  },
};

const updateConfig = object<UpdateConfig>(
  {
    // 0: all tasks at once.
    Parallelism: option(unsigned, { default: defaultUpdateConfig.Parallelism }),
    Delay: option(integer, { check: notNegative('TaskSpec: update-delay') }),
    FailureAction: choice(failureActions, (action) => invalid(`unrecognized update failure action ${action}`)),
    Monitor: option(integer, {
      check: notNegative('TaskSpec: update-monitor'),
      default: defaultUpdateConfig.Monitor,
      defaultAliases: [0],
    }),
    MaxFailureRatio: option(float, {
      check(ratio) {
        if (ratio >= 0 && ratio <= 1) return;
        throw invalid('TaskSpec: update-maxfailureratio cannot be less than 0 or bigger than 1');
      },
    }),
    Order: choice(updateOrders, (order) => invalid(`unrecognized update order ${order}`)),
  },
  { zero: { Parallelism: 0 } },
);

export const portSources = ['preserve', 'masquerade', 'local'] as const;

export const portRules = object<PortConfig>(
  {
    Name: string,
    Protocol: choice(['tcp', 'udp'], (protocol) =>
      protocol === 'sctp'
        ? unsupported('published ports of protocol sctp are')
        : invalid(`invalid protocol: "${protocol}"`),
    ),
    TargetPort: option(integer, {
      check(port) {
        if (!isPort(port)) throw invalid(`EndpointSpec: invalid target port: ${port}`);
      },
    }),
    PublishedPort: option(integer, {
      check(port) {
        if (port !== 0 && !isPort(port)) throw invalid(`EndpointSpec: invalid published port: ${port}`);
      },
    }),
    PublishMode: choice(['ingress', 'host'], (mode) => invalid(`invalid publish mode: "${mode}"`)),
    HostIP: option(string, { check: checkHostIp, defaultAliases: ['0.0.0.0', '::'] }),
    Source: choice(portSources, (source) =>
      invalid(`EndpointSpec: invalid source of a port: "${source}", it must be one of ${portSources.join(', ')}`),
    ),
  },
  {
    zero: { TargetPort: 0 },
    check(port) {
      if (!port.Source || publishMode(port) !== 'host') return;
      throw invalid(
        `EndpointSpec: the source of port ${port.TargetPort} cannot be chosen: it is published in host mode`,
      );
    },
  },
);

function isPort(value: number): boolean {
  return value >= 1 && value <= 65_535;
}

function checkHostIp(text: string): void {
  const address = parseAddress(text);
  if (address === undefined) throw invalid(`EndpointSpec: invalid host IP: "${text}"`);
  if (address.family === 6) throw unsupported('publishing on IPv6 addresses of hosts is');
}

function checkEndpoint({ Mode: mode, Ports: ports = [] }: EndpointSpec): void {
  if (ports.length > portsMax) {
    throw invalid(
      `EndpointSpec: too many published ports: ${ports.length}, at most ${portsMax}. For a wider range, use the host's network in place of published ports (network_mode: host, or --network host)`,
    );
  }
  if (mode === 'dnsrr' && ports.some((port) => publishMode(port) === 'ingress')) {
    throw invalid("EndpointSpec: port published with ingress mode can't be used with dnsrr mode");
  }
  if (findDuplicatePort(ports) !== undefined) throw invalid('EndpointSpec: duplicate published ports provided');
}

function count(what: string): Type<number> {
  return option(unsigned, {
    check(value) {
      if (value < 0) throw invalid(`${what} must be non-negative`);
      if (value > replicasMax) throw invalid(`${what} must be ${replicasMax} or fewer`);
    },
  });
}

const mode = object<ServiceMode>(
  {
    Replicated: object<NonNullable<ServiceMode['Replicated']>>({ Replicas: count('Number of replicas') }),
    Global: object({}),
    ReplicatedJob: object<NonNullable<ServiceMode['ReplicatedJob']>>({
      MaxConcurrent: count('Maximum concurrent jobs'),
      TotalCompletions: count('Total completed jobs'),
    }),
    GlobalJob: object({}),
  },
  {
    check(modes) {
      const given = Object.values(modes).filter((value) => value !== undefined);
      if (given.length > 1) throw invalid('must specify only one service mode');
    },
  },
);

function checkRoutable(spec: ServiceSpec): void {
  const [route] = ownLabels.routes.read(spec.Labels);
  if (route === undefined) return;
  const name = `route ${route.host}${route.path}`;
  if (isJobSpec(spec)) throw invalid(`${name}: a job cannot have routes`);
  const network = spec.TaskTemplate.Networks?.find(({ Target }) => Target === 'host' || Target === 'none');
  if (network !== undefined) throw invalid(`${name} cannot lead to network "${network.Target}": use another network`);
}

const serviceOptions = object<ServiceSpec>(
  {
    Name: option(string, { check: checkName }),
    Labels: option(labels, { check: checkServiceLabels }),
    TaskTemplate: taskOptions,
    Mode: mode,
    UpdateConfig: updateConfig,
    RollbackConfig: updateConfig,
    EndpointSpec: object<EndpointSpec>(
      {
        Mode: choice(['vip', 'dnsrr'], (resolution) => invalid(`invalid resolution mode: "${resolution}"`)),
        Ports: list(portRules),
      },
      { check: checkEndpoint },
    ),
  },
  {
    zero: { Name: '', Labels: {}, Mode: {}, TaskTemplate: { ContainerSpec: { Image: '' } } },
    check(spec) {
      checkAutoscale(spec);
      if (isJobSpec(spec) && spec.UpdateConfig !== undefined) throw invalid('Jobs may not have an update config');
      // A database stops first whatever its order says.
      const startsFirst = (config: UpdateConfig | undefined) => safeUpdateConfig(spec, config).order === 'start-first';
      if (isExclusive(spec.Labels) && [spec.UpdateConfig, spec.RollbackConfig].some(startsFirst))
        throw invalid('an exclusive service never runs two tasks in a slot: update and roll it back with stop-first');
      checkRoutable(spec);
      const isGlobal = (spec.Mode.Global ?? spec.Mode.GlobalJob) !== undefined;
      if (isGlobal && ownLabels.failoverDelay.read(spec.Labels) !== undefined) {
        throw invalid(`label ${ownLabels.failoverDelay.name}: tasks of a global service do not move`);
      }
    },
  },
);

export const serviceRules: Type<ServiceSpec> = {
  ...serviceOptions,
  check(spec) {
    checkTemplateSizes([spec]);
    serviceOptions.check(spec);
  },
};
