/**
 * The changes that the page can make. Each is prepared first, with the scheduler's forecast, and is
 * applied only if its object still has the spec that the forecast started from.
 */
import { pinImage, withDefaultTag } from '../client/image.ts';
import type { ApiNode, ApiService, Client } from '../client/index.ts';
import { ClusterError, invalid } from '../lib/errors.ts';
import { quote } from '../lib/text.ts';
import { taskRow } from '../live/rows.ts';
import { groupBy, hasEnded } from '../live/select.ts';
import { sameService, sameSpec } from '../model/equal.ts';
import type { ServiceSpec } from '../model/spec.ts';
import { describeMove, describeUpdate } from './plan-text.ts';
import type { Plan } from './protocol.ts';

export interface Action extends Plan {
  /** Errors: `conflict` when the object has changed since. */
  apply(): Promise<void>;
}

interface Request {
  readonly kind: string;
  /** Of a service or node. */
  readonly id: string;
  /** The number of replicas, or the image. */
  readonly value: string;
}

/** Writes nothing. Errors: `invalid`, and those that the change itself would cause. */
export function prepareAction(client: Client, request: Request): Promise<Action> {
  return ['drain', 'activate'].includes(request.kind) ? nodeAction(client, request) : serviceAction(client, request);
}

async function serviceAction(client: Client, request: Request): Promise<Action> {
  const service = await client.services.inspect(request.id);
  const rollback = request.kind === 'rollback';
  const notices: string[] = [];
  const changed = changedSpec(service, request);
  const spec = request.kind === 'image' ? await pinImage(client, changed, (text) => notices.push(text)) : changed;
  const { Forecast, Warnings } = await client.services.dryRun(spec, service.ID);
  const { effects, warnings } = describeUpdate(Forecast, { from: service.Spec, to: spec, rollback });
  return {
    effects,
    warnings: [...warnings, ...notices, ...(Warnings ?? [])],
    async apply() {
      // The version also grows with the progress of an update, so the specs are compared.
      const now = await client.services.inspect(service.ID);
      const hasSameTarget = !rollback || sameService(changedSpec(now, request), spec);
      if (!sameService(now.Spec, service.Spec) || !hasSameTarget) throw changedSince('service');
      await client.services.update(service.ID, spec, { version: now.Version.Index, rollback });
    },
  };
}

function changedSpec({ Spec, PreviousSpec }: ApiService, { kind, value }: Request): ServiceSpec {
  const task = Spec.TaskTemplate;
  switch (kind) {
    case 'scale':
      if (!/^\d{1,9}$/.test(value)) throw invalid('Replicas must be a whole number of 0 or more.');
      return { ...Spec, Mode: { Replicated: { Replicas: Number(value) } } };
    case 'restart':
      return { ...Spec, TaskTemplate: { ...task, ForceUpdate: (task.ForceUpdate ?? 0) + 1 } };
    case 'image':
      return {
        ...Spec,
        TaskTemplate: { ...task, ContainerSpec: { ...task.ContainerSpec, Image: withDefaultTag(value) } },
      };
    case 'rollback':
      if (PreviousSpec === undefined) throw invalid(`Service ${Spec.Name} has no previous spec.`);
      return PreviousSpec;
    default:
      throw invalid(`There is no action ${quote(kind)}.`);
  }
}

const activation: Plan = {
  effects: ['The node accepts tasks again, and global services start on it.', 'Running tasks do not move back.'],
  warnings: [],
};

async function nodeAction(client: Client, { kind, id }: Request): Promise<Action> {
  const node = await client.nodes.inspect(id);
  const Availability = kind === 'drain' ? 'drain' : 'active';
  return {
    ...(kind === 'drain' ? await planDrain(client, node) : activation),
    async apply() {
      const now = await client.nodes.inspect(node.ID);
      if (!sameSpec(now.Spec, node.Spec)) throw changedSince('node');
      await client.nodes.update(node.ID, now.Version.Index, { ...now.Spec, Availability });
    },
  };
}

/** Asks the scheduler, one service after the other, what a constraint against the node would do. */
async function planDrain(client: Client, { ID, Spec }: ApiNode): Promise<Plan> {
  const [tasks, services] = await Promise.all([client.tasks.list({ node: [ID] }), client.services.list()]);
  const present = groupBy(
    tasks.map(taskRow).filter((task) => !hasEnded(task)),
    ({ serviceId }) => serviceId,
  );
  const moves: Plan[] = [];
  for (const service of services.filter((one) => present.has(one.ID))) {
    const { Forecast } = await client.services.dryRun(avoiding(service.Spec, ID), service.ID);
    moves.push(describeMove(Forecast, service.Spec, present.get(service.ID) ?? []));
  }
  const last = `The node accepts no tasks until you activate it.${Spec.Role === 'manager' ? ' It stays a manager.' : ''}`;
  return {
    effects: [...moves.flatMap(({ effects }) => effects), last],
    warnings: moves.flatMap(({ warnings }) => warnings),
  };
}

function avoiding(spec: ServiceSpec, nodeId: string): ServiceSpec {
  const { Placement } = spec.TaskTemplate;
  const Constraints = [...(Placement?.Constraints ?? []), `node.id!=${nodeId}`];
  return { ...spec, TaskTemplate: { ...spec.TaskTemplate, Placement: { ...Placement, Constraints } } };
}

function changedSince(noun: string): ClusterError {
  return new ClusterError(
    'conflict',
    `The ${noun} has changed since the preview. Nothing was done: check the new preview.`,
  );
}
