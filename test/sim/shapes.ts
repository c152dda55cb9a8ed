/** The usual shapes of services, for the table of `shapes.test.ts` and for the operator. */
import type { Labels, Placement, ServiceSpec, TaskSpec } from '../../src/model/spec.ts';
import { habitLabel, listenPort } from './programs.ts';

export interface Surroundings {
  /** No other service has this number. */
  readonly number: number;
  /** The name of a service that runs. */
  readonly other: string;
}

/** A simulated host has 8 GiB. */
const overHalfBytes = 5 * 1024 ** 3;

export const shapes = {
  'one a node': (spec) => withPlacement(spec, { MaxReplicas: 1 }),
  'host port': (spec, { number }) => ({
    ...spec,
    EndpointSpec: {
      Ports: [{ TargetPort: listenPort, PublishedPort: 9000 + number, PublishMode: 'host', Protocol: 'tcp' }],
    },
  }),
  'large reservation': (spec) => withTemplate(spec, { Resources: { Reservations: { MemoryBytes: overHalfBytes } } }),
  affinity: (spec, { other }) => withConstraint(spec, `node.services==${other}`),
  'anti-affinity': (spec, { other }) => withConstraint(spec, `node.services!=${other}`),
  route: (spec, { number }) => withLabels(spec, { 'tscluster.routes': `s${number}.test:${listenPort},tls=internal` }),
  'health check': (spec) =>
    withTemplate(spec, {
      ContainerSpec: { ...spec.TaskTemplate.ContainerSpec, Healthcheck: { Test: ['CMD', 'true'] } },
    }),
  dependency: (spec, { other }) => withLabels(spec, { 'tscluster.depends-on': `${other}=service_healthy` }),
  'slow stop': (spec) => withHabit(spec, 'slow-stop'),
} satisfies Record<string, (spec: ServiceSpec, surroundings: Surroundings) => ServiceSpec>;

/** Their tasks end by themselves. The operator does not draw them, since its cluster has to come to rest. */
export const endingShapes = {
  'failing check': (spec: ServiceSpec) => withHabit(shapes['health check'](spec), 'unhealthy-once'),
  'clean exit': (spec: ServiceSpec) => withHabit(spec, 'exits-once'),
};

export type Shape = keyof typeof shapes;

export const shapeNames = Object.keys(shapes) as readonly Shape[];

/** Whether no node can hold two of its tasks. */
export function needsOwnNode({ TaskTemplate, EndpointSpec }: ServiceSpec): boolean {
  return Boolean(
    TaskTemplate.Placement?.MaxReplicas ||
      TaskTemplate.Resources?.Reservations?.MemoryBytes >= overHalfBytes ||
      EndpointSpec?.Ports?.some(({ PublishMode }) => PublishMode === 'host'),
  );
}

/** Returns the spec without what `needsOwnNode` finds. */
export function allowSharedNode(spec: ServiceSpec): ServiceSpec {
  return withTemplate(withPlacement({ ...spec, EndpointSpec: {} }, { MaxReplicas: 0 }), { Resources: {} });
}

export function withPlacement(spec: ServiceSpec, change: Placement): ServiceSpec {
  return withTemplate(spec, { Placement: { ...spec.TaskTemplate.Placement, ...change } });
}

function withConstraint(spec: ServiceSpec, constraint: string): ServiceSpec {
  return withPlacement(spec, { Constraints: [...(spec.TaskTemplate.Placement?.Constraints ?? []), constraint] });
}

function withHabit(spec: ServiceSpec, habit: string): ServiceSpec {
  return withTemplate(spec, { ContainerSpec: { ...spec.TaskTemplate.ContainerSpec, Labels: { [habitLabel]: habit } } });
}

function withTemplate(spec: ServiceSpec, change: Partial<TaskSpec>): ServiceSpec {
  return { ...spec, TaskTemplate: { ...spec.TaskTemplate, ...change } };
}

function withLabels(spec: ServiceSpec, labels: Labels): ServiceSpec {
  return { ...spec, Labels: { ...spec.Labels, ...labels } };
}
