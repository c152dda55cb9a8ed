/**
 * The lines of a file whose effect depends on whether their service runs already. A new service
 * gets what Compose gives it, or is refused. A running one keeps what it has. Pure.
 */

import { defined } from '../../lib/defined.ts';
import { isJobSpec } from '../../model/services/job.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import type { ServicePlan } from '../convert.ts';
import type { ServiceEntry, StackFile } from '../file/document.ts';
import type { LookUp } from '../file/interpolate.ts';
import { PathError } from '../file/location.ts';
import { refusals } from '../refusals.ts';
import { hasConditions } from '../start-order.ts';
import type { Notice } from './notices.ts';

/**
 * Leaves a running service with `restart: "no"` its policy. Docker's stacks ignore that line, so
 * the service may be a server that would stay down after its next crash. They refuse a file with
 * conditions, so there the line always counts.
 */
export function keepRestartPolicies(
  file: StackFile,
  planned: readonly ServicePlan[],
  present: readonly ServiceSpec[],
): { readonly services: readonly ServicePlan[]; readonly notices: readonly Notice[] } {
  const notices: Notice[] = [];
  const services = planned.map((service) => {
    const { key, spec } = service;
    const { restart, deploy } = file.services[key] ?? {};
    const running = present.find(({ Name }) => Name === spec.Name);
    if (running === undefined || restart !== 'no' || deploy?.restart_policy !== undefined || hasConditions(file))
      return service;
    const { RestartPolicy } = running.TaskTemplate;
    const { RestartPolicy: _, ...task } = spec.TaskTemplate;
    const text = `services.${key}: restart "no" has no effect on a service that exists, so its tasks still restart. To end that, write deploy: { restart_policy: { condition: none } }`;
    if (RestartPolicy?.Condition !== 'none' && !isJobSpec(spec))
      notices.push({ kind: 'restart', text, services: [key] });
    return { ...service, spec: { ...spec, TaskTemplate: { ...task, ...defined({ RestartPolicy }) } } };
  });
  return { services, notices };
}

/** Refuses the hook and the seccomp profile of a new service, which would run without them. */
export function refuseIgnoredKeys(key: string, entry: ServiceEntry): readonly PathError[] {
  const hasHook = [entry['post_start'] ?? []].flat().length > 0;
  const profile = entry.security_opt?.find((option) => /^seccomp[:=](?!(unconfined|builtin)$)/.test(option));
  return [
    ...(hasHook ? [new PathError(['services', key, 'post_start'], ` ${refusals.postStart()}`)] : []),
    ...(profile ? [new PathError(['services', key, 'security_opt'], `: ${refusals.seccompFile(profile)}`)] : []),
  ];
}

/**
 * Refuses to empty a variable that the shell sets. Docker's stacks read `A: ""` as the shell's
 * value, so the running service may have its value from that very line.
 */
export function refuseEmptiedValues(
  key: string,
  { environment = {} }: ServiceEntry,
  running: ServiceSpec,
  shell: LookUp,
): readonly PathError[] {
  const { Env = [] } = running.TaskTemplate.ContainerSpec;
  const hasValue = (name: string): boolean => Env.some((one) => one.startsWith(`${name}=`) && one !== `${name}=`);
  return Object.keys(environment)
    .filter((name) => environment[name] === '' && shell(name) && hasValue(name))
    .map((name) => new PathError(['services', key, 'environment', name], ` ${refusals.emptiedValue(name)}`));
}
