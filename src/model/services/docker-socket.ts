/**
 * When a service gets the cluster's socket in place of Docker's. The leader decides so for every
 * client. A deploy does the same, so that it compares the spec that will be stored. Pure.
 */

import { defaultSocket, isDockerSocket } from '../api-socket.ts';
import type { Mount, ServiceSpec } from '../spec.ts';
import { readConstraints } from '../values/constraint.ts';
import { hasSchedule, isJobSpec } from './job.ts';

/**
 * Gives a new service the cluster's socket, if `lacksDocker` says that no manager has Docker's.
 * Returns the same object if nothing changes.
 */
export function settleNewSocket(spec: ServiceSpec, lacksDocker: () => boolean): ServiceSpec {
  return replaceSocket(spec, lacksDocker);
}

/**
 * Lets an existing service keep the cluster's socket where its file names Docker's. No node is
 * asked, so a Docker Engine that is installed later changes nothing. Returns the same object if
 * nothing changes.
 */
export function keepOwnSocket(spec: ServiceSpec, present: ServiceSpec): ServiceSpec {
  return replaceSocket(spec, ({ Target }) => hasOwnSocketAt(present, Target));
}

function replaceSocket(spec: ServiceSpec, isDue: (mount: Mount) => boolean): ServiceSpec {
  const { TaskTemplate: task } = spec;
  const { Mounts: given = [] } = task.ContainerSpec;
  if (!given.some(isDockerSocket) || !isOnManagers(spec) || mayPrune(spec)) return spec;
  const replaced = given.filter((mount) => isDockerSocket(mount) && isDue(mount));
  if (replaced.length === 0) return spec;
  const Mounts = given.map((mount) => (replaced.includes(mount) ? { ...mount, Source: defaultSocket } : mount));
  return { ...spec, TaskTemplate: { ...task, ContainerSpec: { ...task.ContainerSpec, Mounts } } };
}

function hasOwnSocketAt({ TaskTemplate }: ServiceSpec, target: string): boolean {
  const { Mounts = [] } = TaskTemplate.ContainerSpec;
  return Mounts.some(({ Type, Source, Target }) => Type === 'bind' && Source === defaultSocket && Target === target);
}

function isOnManagers({ TaskTemplate }: ServiceSpec): boolean {
  return readConstraints(TaskTemplate.Placement?.Constraints ?? []).some(
    ({ key, operator, value }) =>
      key.toLowerCase() === 'node.role' && value.toLowerCase() === (operator === '==' ? 'manager' : 'worker'),
  );
}

/**
 * Whether the service may be meant to tidy one host. On the cluster's socket, its `prune` would
 * cover all nodes. Swarm has no schedules, so its files use swarm-cronjob or a loop.
 */
function mayPrune(spec: ServiceSpec): boolean {
  const { Command = [], Args = [] } = spec.TaskTemplate.ContainerSpec;
  const isScheduled = hasSchedule(spec.Labels) || spec.Labels['swarm.cronjob.schedule'] !== undefined;
  return isJobSpec(spec) || isScheduled || [...Command, ...Args].some((word) => /(^|\s)prune\b/.test(word));
}

export function describeOwnSocket({ Name }: ServiceSpec): string {
  return `service ${Name} gets ${defaultSocket} in place of Docker's socket. As in Swarm, that gives it full control of the cluster`;
}
