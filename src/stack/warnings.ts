/** Warnings about settings that a cluster ignores or treats differently. */

import { allGpus } from '../model/rules/host.ts';
import { securityOption } from '../model/rules/host-values.ts';
import { ownLabels } from '../model/service-labels.ts';
import { hostNetwork, publishedPorts } from './attachments.ts';
import type { GpuUse, NetworkEntry, ServiceEntry, StackFile } from './document.ts';
import { hasConditions, scheduledDependencies } from './start-order.ts';

export function stackWarnings(file: StackFile): string[] {
  const networks = Object.entries(file.networks).filter(([, entry]) => isBridgeNetwork(entry));
  return [
    ...networks.map(
      ([name]) => `networks.${name}: a bridge network exists on one host only, so an overlay network is created`,
    ),
    ...Object.entries(file.services).flatMap(([name, entry]) =>
      [
        ...serviceWarnings(entry, file),
        ...(hasConditions(file) ? [] : restartWarnings(entry)),
        ...scheduledDependencies(name, file).map(
          (job) =>
            `it does not wait for ${job}, which runs only on its schedule. To run that work first, depend on a copy of the job without a schedule`,
        ),
      ].map((text) => `services.${name}: ${text}`),
    ),
  ];
}

/** Single-host files name the driver `bridge`, which is their default. */
export function isBridgeNetwork({ driver, external }: NetworkEntry): boolean {
  return driver === 'bridge' && external !== true;
}

/** Docker's stacks ignore a `depends_on` without conditions. */
export function ignoredDependsOn({ services }: StackFile): string[] {
  const isList = Object.values(services).some(({ depends_on: before }) => Array.isArray(before));
  return isList ? ['depends_on (without conditions)'] : [];
}

function serviceWarnings(entry: ServiceEntry, file: StackFile): string[] {
  const { network_mode: mode = '', networks, ports = [], security_opt: options = [] } = entry;
  const host = hostNetwork(entry, file);
  const ignored = options.filter((option) => !isSecurityOption(option));
  return [
    ...(mode === '' || host !== undefined
      ? []
      : [
          `network_mode "${mode}" has no meaning in a cluster: the service is on ${networks === undefined ? "the stack's default network" : 'its networks'}`,
        ]),
    ...(host !== undefined && publishedPorts(entry, file).length < ports.length
      ? [`ports are not published by a service on the network "${host}"`]
      : []),
    ...(ignored.length > 0 ? [`security_opt has no effect here: ${ignored.join(', ')}`] : []),
    ...extraHostWarnings(entry),
    ...gpuWarnings(entry),
    ...hostWarnings(entry),
    ...runtimeWarnings(entry),
    ...cronjobWarnings(entry),
    ...misplacedLabelWarnings(entry),
  ];
}

function misplacedLabelWarnings({ labels = {} }: ServiceEntry): string[] {
  const misplaced = Object.values(ownLabels).filter(({ name }) => Object.hasOwn(labels, name));
  return misplaced.map(({ name }) => `the label ${name} has no effect on a container: move it to deploy.labels`);
}

function restartWarnings({ restart, deploy }: ServiceEntry): string[] {
  if (restart !== 'no' || deploy?.restart_policy !== undefined || deploy?.mode?.endsWith('-job') === true) return [];
  return [
    'restart "no" has no effect, as in Docker\'s stacks: its tasks restart whenever they end, unless deploy.restart_policy.condition is "none" or "on-failure"',
  ];
}

/** True for `host:ip`. Docker skips entries without a colon, such as an unset variable. */
export function isHostEntry(text: string): boolean {
  return text.indexOf(':') > 0;
}

function extraHostWarnings({ extra_hosts: hosts = [] }: ServiceEntry): string[] {
  return hosts
    .filter((text) => !isHostEntry(text))
    .map((text) => `extra_hosts entry "${text}" is ignored: use host:ip`);
}

export function isSecurityOption(option: string): boolean {
  try {
    return securityOption(option) !== undefined;
  } catch {
    return false;
  }
}

/** Names the `--allow` values that the service needs. Nodes grant none by default. */
function hostWarnings({ devices = [], device_cgroup_rules: rules = [], privileged, pid, ipc }: ServiceEntry): string[] {
  const words = [
    ...(devices.length > 0 || rules.length > 0 ? ['device'] : []),
    ...(privileged === true ? ['privileged'] : []),
    ...(pid === 'host' ? ['pid'] : []),
    ...(ipc === 'host' ? ['ipc'] : []),
  ];
  return words.length === 0 ? [] : [`it runs only on nodes whose daemon has --allow ${words.join(',')}`];
}

function cronjobWarnings({ deploy }: ServiceEntry): string[] {
  if (deploy?.labels?.['swarm.cronjob.schedule'] === undefined) return [];
  return [
    'its swarm.cronjob labels need swarm-cronjob to run. With x-schedule in place of them and of "replicas: 0", the cluster runs the job itself',
  ];
}

function runtimeWarnings({ runtime = '' }: ServiceEntry): string[] {
  return ['', 'runc'].includes(runtime) ? [] : [`it runs only on nodes whose daemon has --runtime ${runtime}`];
}

/** GPUs that each task reserves. */
export function gpuCount(entry: ServiceEntry): number {
  return gpuUses(entry)
    .filter((use) => !isAll(use))
    .reduce((sum, { count, device_ids: ids }) => sum + (ids?.length ?? (Number(count) || 1)), 0);
}

/** The CDI devices of a service that shares all GPUs of its node. */
export function sharedGpus(entry: ServiceEntry): readonly string[] {
  return gpuUses(entry).some(isAll) ? [allGpus] : [];
}

/** Compose also takes -1 and a missing count for "all". */
function isAll({ count = 'all', device_ids: ids }: GpuUse): boolean {
  return ids === undefined && (count === 'all' || Number(count) === -1);
}

function gpuUses({ gpus = [], deploy }: ServiceEntry): readonly GpuUse[] {
  const reserved = deploy?.resources?.reservations?.devices ?? [];
  const own = reserved.filter(({ capabilities = [] }) => capabilities.includes('gpu'));
  return [...(typeof gpus === 'string' ? [{ count: gpus }] : gpus), ...own];
}

function gpuWarnings(entry: ServiceEntry): string[] {
  const uses = gpuUses(entry);
  return [
    ...(uses.some(isAll) ? [`it runs only on nodes with --allow gpu and the CDI device ${allGpus}`] : []),
    ...(uses.some(({ device_ids: ids }) => ids !== undefined) ? ['device_ids: any GPUs of that number are given'] : []),
  ];
}
